#!/bin/bash
# OpenTofu 1.11.5 with its state on rclone 1.73.3, "serve s3".
#
# With "use_lockfile", OpenTofu locks its state by an object that it writes on the condition that
# there is none yet (the header "If-None-Match: *", which S3 knows since 2024). One would expect
# that a server that does not know the condition refuses the request, or that OpenTofu notices, and
# that a second "apply" fails in either case.
#
# Instead rclone ignores the header and overwrites the object, and OpenTofu takes that for the lock.
# Both change the same resources at the same time. The first learns of it when it is done, as the
# lock that it wants to remove is another's, or gone:
#
#     while the first apply runs, a second one: runs too
#     first:  Error releasing the state lock
#     second: Apply complete! Resources: 1 added, 0 changed, 0 destroyed.
#
# Garage 2.2.0 ignores the header, too. Before locks are kept on a server that is compatible with
# S3, let two clients write one new object on that condition at the same moment, for many rounds:
# exactly one must succeed in each. Two writes in a row prove too little. SeaweedFS 4.09 refuses the
# second of those with 412, and yet grants both of two simultaneous ones.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
conda rclone=1.73.3=h519d9b9_0 opentofu=1.11.5=ha770c72_0
cd "$work" || exit 2

port=$(free_port)
export HOME=$work CHECKPOINT_DISABLE=1
unset TF_CLI_CONFIG_FILE
mkdir -p files/state first second running
start log rclone --config "$work/none" serve s3 --addr "127.0.0.1:$port" --auth-key user,password \
    files
until_true curl -s "http://127.0.0.1:$port"

# Each of the two waits in its resource for the other, for 10 seconds at most.
cat >meet.sh <<EOF
touch "$work/running/\$1"
tries=0
until [ -e "$work/running/first" ] && [ -e "$work/running/second" ] || [ \$tries = 100 ]; do
    sleep 0.1
    tries=\$((tries + 1))
done
EOF
for run in first second; do
    cat >$run/main.tf <<EOF
terraform {
  backend "s3" {
    bucket                      = "state"
    key                         = "state"
    region                      = "us-east-1"
    access_key                  = "user"
    secret_key                  = "password"
    endpoints                   = { s3 = "http://127.0.0.1:$port" }
    use_lockfile                = true
    use_path_style              = true
    skip_credentials_validation = true
    skip_metadata_api_check     = true
    skip_region_validation      = true
    skip_requesting_account_id  = true
    skip_s3_checksum            = true
  }
}
resource "terraform_data" "job" {
  provisioner "local-exec" {
    command = "sh $work/meet.sh $run"
  }
}
EOF
    (cd $run && tofu init -no-color) >$run.log 2>&1 ||
        cannot_run "tofu init"
done

apply()
{
    (cd "$1" && tofu apply -auto-approve -no-color) >"$1.log" 2>&1
}
apply first &
until_true test -e running/first
apply second
wait $!
if [ -e running/second ]; then
    echo 'while the first apply runs, a second one: runs too'
else
    echo 'while the first apply runs, a second one: is refused'
fi
for run in first second; do
    printf '%-8s%s\n' "$run:" "$(grep -o 'Error .* lock$\|Apply complete.*' $run.log | tail -n 1)"
done
verdict [ -e running/second ]
