- name: Install lockfs and form its cluster
  hosts: lockfs
  become: true
  gather_facts: false
  roles:
    - lockfs
