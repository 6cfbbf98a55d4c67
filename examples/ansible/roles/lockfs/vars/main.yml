lockfs_copy: /var/cache/lockfs.deb

# This command succeeds if the daemon runs the program that is installed now.
lockfs_is_current: test "/proc/$(awk '$1 == "pid" { print $2 }' /locks/.lockfs/status)/exe" -ef /usr/sbin/lockfsd

# The remaining variables sort the results of survey.yml. In each result, `item` is the host, and `stdout` has
# its files `status` and `members`, which lockfs(5) describes.
lockfs_answers: >-
  {{ lockfs_survey.results | selectattr('stdout', 'defined') | selectattr('stdout', 'search', '(?m)^state ') | list }}
lockfs_outsiders: "{{ lockfs_answers | selectattr('stdout', 'search', '(?m)^state +(no_cluster|retired)$') | list }}"
lockfs_members: "{{ lockfs_answers | reject('in', lockfs_outsiders) | list }}"

# A host that has begun to join is not new, since it proves that there is a cluster somewhere.
lockfs_new_hosts: "{{ lockfs_outsiders | rejectattr('stdout', 'search', '(?m)^join ') | map(attribute='item') | list }}"

# These members can issue a join token.
lockfs_issuers: >-
  {{ lockfs_members | selectattr('stdout', 'search', '(?m)^state +(serving|quarantined)$')
     | selectattr('stdout', 'search', '(?m)^[^ ]+ +(voter|spare) +[^ ]+ +self ') | list }}
lockfs_node_names: "{{ lockfs_issuers[0].stdout | regex_findall('(?m)^([^ \n]+) +(?:voter|spare|learner|ephemeral|leaving) ') }}"
