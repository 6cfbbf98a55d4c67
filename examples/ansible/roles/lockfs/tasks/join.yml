- name: Check that a node can issue a join token
  ansible.builtin.assert:
    that: lockfs_issuers | length > 0
    fail_msg: No reachable host is a voter or spare of a working cluster. Run 'lockfs doctor' on a voter.
    quiet: true

- name: Read the host name, which becomes the name of the node
  ansible.builtin.command: uname -n
  register: lockfs_uname
  changed_when: false

# A reinstalled host would join under another name, and its former self would remain a member that is down.
- name: Check that the host was not a node before
  ansible.builtin.assert:
    that: node not in lockfs_node_names
    fail_msg: >-
      The cluster already has a node {{ node }}. If this host takes its place, run
      'lockfs member replace {{ node }}' on {{ lockfs_issuers[0].item }}, and the command that it prints here.
    quiet: true
  vars:
    node: "{{ lockfs_uname.stdout }}"

- name: Note which kind of join token the host needs
  ansible.builtin.set_fact:
    lockfs_join_option: "{{ '--learner' if lockfs_learner | bool else '' }}"

# A cluster keeps only 64 join tokens at a time, so hosts of the same kind share one.
- name: Join without logging the join token
  vars:
    sharers: >-
      {{ ansible_play_batch | map('extract', hostvars) | selectattr('lockfs_join_option', 'defined')
         | selectattr('lockfs_join_option', 'eq', lockfs_join_option) | map(attribute='inventory_hostname') | list }}
  block:
    - name: Get a join token
      ansible.builtin.command: >-
        lockfs member add --mount /locks --print-only --valid 10m --uses {{ sharers | length }} {{ lockfs_join_option }}
      delegate_to: "{{ lockfs_issuers[0].item }}"
      when: inventory_hostname == sharers[0]
      register: lockfs_join_token
      changed_when: true
      no_log: true

    - name: Use the join token
      ansible.builtin.command:
        cmd: lockfs join -
        stdin: "{{ hostvars[sharers[0]].lockfs_join_token.stdout }}"
      changed_when: true
      no_log: true
  rescue:
    - name: Show the error that no_log has hidden
      ansible.builtin.fail:
        msg: "{{ ansible_failed_result.stderr | default('Ansible could not run lockfs.') }}"
