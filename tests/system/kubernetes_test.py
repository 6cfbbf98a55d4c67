"""
Starts a real Kubernetes on machines of image_test.py. The first runs etcd, the control plane, CoreDNS and a
registry; each of the others has containerd and a kubelet. There is no kube-proxy, no limit on resources,
and no provisioner: each node has one local volume.

Debian has no Kubernetes. Its programs come from PATH, or else from conda-forge if micromamba is installed.
"""

import json
import os
import shutil

import image_test as i
import system_test as s
from system_test import c, t

PROGRAMS = ("etcd", "coredns", "kubectl", "kubelet", "kube-apiserver", "kube-controller-manager", "kube-scheduler")
PREFIX = t.REPOSITORY + "/build/system/kubernetes"
# The address of the Service `kubernetes`. The first machine has it, so no proxy is needed.
API = "10.96.0.1"

CONTAINERD = """
version = 2
root = "{home}/containerd"
[plugins."io.containerd.internal.v1.opt"]
path = "{home}/opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/busybox"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "{home}/cni"}}
registry.mirrors."docker.io".endpoint = ["http://{registry}"]
registry.mirrors."{registry}".endpoint = ["http://{registry}"]
"""
# A kubelet would set these sysctls for the whole host. Files with the wanted values are mounted over them instead.
KERNEL_SETTINGS = {"vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1,
                   "kernel/keys/root_maxkeys": 1000000, "kernel/keys/root_maxbytes": 25000000}


def find_programs():
    """Returns a PATH that contains all PROGRAMS, installing them if possible. Returns None if some are missing."""
    path = "%s:%s:%s/bin" % (s.ENVIRONMENT["PATH"], os.environ["PATH"], PREFIX)

    def has_all():
        return all(shutil.which(name, path=path) for name in PROGRAMS)

    if not has_all() and shutil.which("micromamba"):
        s.must("micromamba", "create", "-y", "-p", PREFIX, "-c", "conda-forge", "kubernetes-server=1.34",
               "kubernetes-client=1.34", "etcd", "coredns")
    return path if has_all() else None


def _put_json(path, value):
    t.put(path, json.dumps(value), t.PLAIN)


class Kubernetes:
    """A running cluster. On the machine `control`, kubectl has administrator rights and podman has the images."""

    def __init__(self, path, node_count):
        self.control, *self.nodes = i.machines(1 + node_count)
        self.home = t.base() + "/kubernetes"
        self.registry = self.control.host + ":5000"
        self.config = self.home + "/kubeconfig"
        self.volumes = 0
        os.mkdir(self.home)
        self.control.environment = i.podman_environment("builder", i.STORE)
        self.control.environment["CONTAINERS_REGISTRIES_CONF"] = self.home + "/registries.conf"
        t.put(self.home + "/registries.conf", '[[registry]]\nlocation = "%s"\ninsecure = true\n' % self.registry, t.PLAIN)
        for machine in (self.control, *self.nodes):
            machine.environment.update(PATH=path, KUBECONFIG=self.config)
            self._add_routes(machine)
        self._start_control_plane()
        for node in self.nodes:
            self._start_node(node)
            self.add_volume(node)
        self.control.must("podman push %s %s/library/busybox" % (i.BUSYBOX, self.registry))
        self.control.must("until kubectl wait --for=condition=Ready --timeout=60s node/%s && "
                          "kubectl get serviceaccount default; do sleep 2; done"
                          % " node/".join(node.name for node in self.nodes), 300)

    def _pods_of(self, node):
        return "10.244.%d.0/24" % self.nodes.index(node)

    def _add_routes(self, machine):
        for node in self.nodes:
            if node is not machine:
                machine.must("ip route add %s via %s" % (self._pods_of(node), node.host))
        machine.must("ip address add %s dev lo" % API if machine is self.control else
                     "ip route add default via %s; echo 1 >/proc/sys/net/ipv4/ip_forward" % self.control.host)

    def _start(self, machine, command):
        log = "%s/%s.%s.log" % (self.home, machine.name, command.split()[0])
        c.Process(machine.init, ["sh", "-c", "cd %s; exec %s" % (self.home, " ".join(command.split()))], log,
                  machine.environment)

    def _start_control_plane(self):
        control = self.control
        control.must("cd %s; openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out certificate "
                     "-subj /CN=kubernetes -addext subjectAltName=IP:%s" % (self.home, API))
        token = os.urandom(16).hex()
        t.put(self.home + "/tokens", token + ",admin,admin,system:masters\n", t.PLAIN)
        _put_json(self.config, {
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": "https://" + API,
                                                      "certificate-authority": self.home + "/certificate"}}],
            "users": [{"name": "admin", "user": {"token": token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]})
        _put_json(self.home + "/registry.yml", {"version": "0.1", "http": {"addr": self.registry},
                                                "storage": {"filesystem": {"rootdirectory": self.home + "/registry"}}})
        t.put(self.home + "/Corefile", ". {\nkubernetes cluster.local {\nkubeconfig %s test\n}\n}\n" % self.config, t.PLAIN)
        self._start(control, "docker-registry serve registry.yml")
        self._start(control, "etcd --data-dir /run/etcd")
        self._start(control, """kube-apiserver --etcd-servers http://127.0.0.1:2379 --secure-port 443
            --advertise-address %s --service-cluster-ip-range 10.96.0.0/24 --tls-cert-file certificate
            --tls-private-key-file key --token-auth-file tokens --authorization-mode RBAC --allow-privileged
            --service-account-issuer https://kubernetes --service-account-key-file certificate
            --service-account-signing-key-file key --kubelet-preferred-address-types InternalIP""" % control.host)
        control.must("until kubectl get --raw /readyz; do sleep 2; done", 300)
        common = "--kubeconfig kubeconfig --leader-elect=false --secure-port 0"
        self._start(control, "kube-controller-manager %s --root-ca-file certificate --flex-volume-plugin-dir plugins" % common)
        self._start(control, "kube-scheduler " + common)
        self._start(control, "coredns")

    def _start_node(self, node):
        home = "%s/%s" % (self.home, node.name)
        os.makedirs(home + "/cni")
        t.put(home + "/containerd.toml", CONTAINERD.format(home=home, registry=self.registry), t.PLAIN)
        _put_json(home + "/cni/pods.conf", {
            "cniVersion": "0.4.0", "name": "pods", "type": "bridge", "isDefaultGateway": True,
            "ipam": {"type": "host-local", "subnet": self._pods_of(node), "dataDir": home + "/addresses"}})
        _put_json(home + "/kubelet.json", {
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
            "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
            "authorization": {"mode": "AlwaysAllow"}, "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
            "clusterDNS": [self.control.host], "clusterDomain": "cluster.local", "resolvConf": "",
            "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "failSwapOn": False, "oomScoreAdj": 0,
            "makeIPTablesUtilChains": False, "localStorageCapacityIsolation": False,
            "evictionHard": {"memory.available": "1Mi"}, "imageGCHighThresholdPercent": 100,
            "syncFrequency": "10s", "volumePluginDir": home + "/plugins"})
        for name, value in KERNEL_SETTINGS.items():
            node.must("file=$(mktemp -p /run); echo %d >$file; mount --bind $file /proc/sys/%s" % (value, name))
        # containerd and the kubelet write to fixed paths in these directories.
        for directory in ("/var/lib", "/var/log"):
            node.must("mkdir -p {0}{1}; mount --bind {0}{1} {1}".format(home, directory))
        self._start(node, "containerd --config %s/containerd.toml" % home)
        node.must("until [ -S /run/containerd/containerd.sock ]; do sleep 0.2; done")
        self._start(node, "kubelet --config %s/kubelet.json --kubeconfig kubeconfig --node-ip %s" % (home, node.host))

    def add_volume(self, node):
        self.volumes += 1
        path = "%s/volume%d" % (self.home, self.volumes)
        os.mkdir(path)
        os.chmod(path, 0o777)  # as some provisioners do
        here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}
        _put_json(path + ".json", {
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": os.path.basename(path)},
            "spec": {"capacity": {"storage": "2Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": path},
                     "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}}}})
        self.control.must("kubectl create -f %s.json" % path)
