- name: Upgrade a node
  delegate_to: "{{ lockfs_node }}"
  block:
    - name: Check the cluster before the upgrade
      ansible.builtin.import_tasks: wait.yml

    - name: Install the package on {{ lockfs_node }}
      ansible.builtin.apt:
        deb: "{{ lockfs_copy }}"

    # The package reloads the daemon, but its installation succeeds even if the reload fails.
    - name: Make sure that the new daemon has taken over on {{ lockfs_node }}
      ansible.builtin.shell: >-
        {{ lockfs_is_current }} || { systemctl reload lockfsd && echo reloaded && {{ lockfs_is_current }}; }
      register: lockfs_reload
      changed_when: lockfs_reload.stdout == 'reloaded'

    - name: Check the cluster after the upgrade
      ansible.builtin.import_tasks: wait.yml
