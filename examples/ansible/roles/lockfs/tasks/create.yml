- name: Check that no host can have a cluster already
  ansible.builtin.assert:
    that: not doubtful
    fail_msg: >-
      No cluster was found, but none is created, because {{ doubtful | join(', ') }} may belong to one.
      To create a cluster, all hosts of the group must be reachable, new, and not left out by --limit or serial.
    quiet: true
  vars:
    doubtful: "{{ groups[lockfs_group] | difference(lockfs_new_hosts | intersect(ansible_play_batch)) }}"

- name: Note which hosts may vote
  ansible.builtin.set_fact:
    lockfs_may_vote: "{{ not lockfs_learner | bool }}"

# Sorting makes two simultaneous runs choose the same host, whatever the order of their inventories.
- name: Create the cluster on one host
  ansible.builtin.command: lockfs init
  when: inventory_hostname in candidates[:1]
  vars:
    candidates: >-
      {{ groups[lockfs_group] | map('extract', hostvars) | selectattr('lockfs_may_vote')
         | map(attribute='inventory_hostname') | sort }}
  changed_when: true

- name: Look for the new cluster
  ansible.builtin.import_tasks: survey.yml
