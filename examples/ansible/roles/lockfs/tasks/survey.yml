# This also asks the hosts that --limit leaves out, since the cluster may consist of those. One host asks for
# all. With run_once, an unreachable host would end the play in spite of ignore_unreachable.
- name: Ask every host of the group for its state
  ansible.builtin.command: timeout 30 cat /locks/.lockfs/status /locks/.lockfs/members
  delegate_to: "{{ item }}"
  loop: "{{ groups[lockfs_group] if inventory_hostname == ansible_play_batch[0] else [] }}"
  register: lockfs_asked
  ignore_unreachable: true
  changed_when: false
  failed_when: false
  check_mode: false

- name: Share the answers
  ansible.builtin.set_fact:
    lockfs_survey: "{{ hostvars[ansible_play_batch[0]].lockfs_asked }}"

# The role does not start the daemon. It may have been stopped because its data must never be used again.
- name: Check that the daemon is running
  ansible.builtin.assert:
    that: inventory_hostname in lockfs_answers | map(attribute='item')
    fail_msg: lockfsd does not answer at /locks. Run 'lockfs doctor' on this host.
    quiet: true
  when: not ansible_check_mode
