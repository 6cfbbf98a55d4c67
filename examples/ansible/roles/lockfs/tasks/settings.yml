- name: Look for a node that may change the settings
  ansible.builtin.import_tasks: survey.yml

- name: Report that no node can change the settings
  ansible.builtin.debug:
    msg: No reachable host is a voter or spare of a working cluster, so lockfs_settings cannot be applied yet.
  when: not lockfs_issuers
  changed_when: ansible_check_mode
  failed_when: not ansible_check_mode

- name: Compare and change the settings
  when: lockfs_issuers | length > 0
  delegate_to: "{{ lockfs_issuers[0].item | default(inventory_hostname) }}"
  vars:
    # The file leaves out an empty list of patterns.
    current: "{{ dict([('lockfiles', '')] + lockfs_shown.stdout | regex_findall('(?m)^([^ ]+) (.*)$')) }}"
  block:
    # In check mode the node may still have lockfs 0.11.0, whose `lockfs set` cannot show the settings.
    - name: Read the settings
      ansible.builtin.command: timeout 30 cat /locks/.lockfs/settings
      register: lockfs_shown
      changed_when: false
      check_mode: false

    # This also refuses `quarantine`, since only a person can know when it is safe to end one.
    - name: Check the names of the settings
      ansible.builtin.assert:
        that: lockfs_settings is subset(current)
        fail_msg: The cluster has no setting {{ lockfs_settings | reject('in', current) | join(', ') }}.
        quiet: true

    # Check mode would skip a command without reporting a change, so it runs `true` instead.
    - name: Change the settings that differ
      ansible.builtin.command: >-
        {{ 'true' if ansible_check_mode else 'lockfs' }} set --cluster --mount /locks {{ (item.key ~ '=' ~ text) | quote }}
      check_mode: false
      loop: "{{ lockfs_settings | dict2items }}"
      when: (seconds if time else text).split() != current[item.key].split()
      changed_when: true
      register: lockfs_change
      # The status 69 passes once an election is over, or the leader has seen that all nodes are upgraded.
      until: lockfs_change.rc | default(0) != 69
      vars:
        # YAML reads a bare `on` or `off` as a Boolean.
        text: >-
          {{ item.value | ternary('on', 'off') if item.value is boolean else [item.value] | flatten | join(' ') }}
        # The cluster shows a time such as 10m in seconds.
        time: "{{ text | regex_findall('^([0-9.]+)(ms|[smhd]?)$') }}"
        units: {"": 1, ms: 0.001, s: 1, m: 60, h: 3600, d: 86400}
        seconds: "{{ '%.10g' % (time[0][0] | float * units[time[0][1]]) }}"
