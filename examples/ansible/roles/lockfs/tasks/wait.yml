- name: Wait until all voters are up, and locks are granted on {{ lockfs_node }}
  ansible.builtin.command: >-
    timeout 30 awk 'NF == 2 && $1 == "state" && $2 != "serving" || $2 == "voter" && $4 !~ /^(up|self)$/ { print; exit 1 }'
    /locks/.lockfs/status /locks/.lockfs/members
  register: lockfs_health
  until: lockfs_health is succeeded
  retries: 10
  delay: 3
  changed_when: false
