# The path of the Debian package on the machine that runs Ansible.
lockfs_package: lockfs.deb

# The inventory group that lists all nodes of the cluster.
lockfs_group: lockfs

# Whether this host joins as a learner, which uses locks but never votes.
lockfs_learner: false

# Settings of the whole cluster, such as {ttl: 20s, fence: all}. Those that are not named stay as they are.
lockfs_settings: {}
