- name: Check that the play is for one cluster
  ansible.builtin.assert:
    that: ansible_play_hosts_all is subset(groups[lockfs_group] | default([]))
    fail_msg: All hosts of this play must be in the group '{{ lockfs_group }}'. Use one play for each cluster.
    quiet: true

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ lockfs_package }}"
    dest: "{{ lockfs_copy }}"
    mode: "0644"

# Check mode skips this block, because each step depends on the effect of the one before it.
- name: Install, join and upgrade
  when: not ansible_check_mode
  block:
    - name: Find out whether lockfs is in use
      ansible.builtin.command: test -e /usr/sbin/lockfsd -a ! -e /locks/NO-CLUSTER-YET
      register: lockfs_in_use
      changed_when: false
      failed_when: lockfs_in_use.rc > 1

    - name: Install the package on new hosts
      ansible.builtin.apt:
        deb: "{{ lockfs_copy }}"
        cache_valid_time: 86400
      when: lockfs_in_use.rc != 0

    - name: Look for the cluster
      ansible.builtin.import_tasks: survey.yml

    - name: Create the cluster
      ansible.builtin.include_tasks: create.yml
      when: not lockfs_members

    - name: Check that all nodes are in the same cluster
      ansible.builtin.assert:
        that: not non_members
        fail_msg: >-
          The cluster of {{ lockfs_issuers[0].item }} does not include {{ non_members | join(', ') }}.
          Compare the output of 'lockfs member' on these hosts.
        quiet: true
      vars:
        non_members: >-
          {{ lockfs_members | map(attribute='stdout') | map('regex_findall', '(?m)^node +(.+)$') | map('first')
             | difference(lockfs_node_names) }}
      when: lockfs_issuers | length > 0
      run_once: true

    - name: Join the cluster
      ansible.builtin.include_tasks: join.yml
      when: inventory_hostname in lockfs_outsiders | map(attribute='item')

    # The second test finds a node on which an earlier run has installed the package, but failed to reload.
    - name: Find out whether the node needs an upgrade
      ansible.builtin.shell: >-
        test "$(dpkg-query --show --showformat '${db:Status-Status} ${Version}' lockfs)"
        = "installed $(dpkg-deb --field {{ lockfs_copy }} Version)" && {{ lockfs_is_current }}
      register: lockfs_up_to_date
      changed_when: false
      failed_when: lockfs_up_to_date.rc > 1

    # One host runs this loop for all, so the first failure ends it, and the play needs no `serial`.
    - name: Upgrade one node at a time
      ansible.builtin.include_tasks: upgrade.yml
      loop: "{{ ansible_play_batch if inventory_hostname == ansible_play_batch[0] else [] }}"
      loop_control:
        loop_var: lockfs_node
      when: hostvars[lockfs_node].lockfs_up_to_date.rc != 0

# This comes after the upgrade, because a new setting may need the new version on all nodes.
- name: Apply the settings of the cluster
  ansible.builtin.include_tasks: settings.yml
  when: lockfs_settings | length > 0 and inventory_hostname == ansible_play_batch[0]
