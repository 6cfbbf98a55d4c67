# `make rpm` builds this, and takes the version from fs/base/version.h.
# Where nanopb is not packaged, --define 'nanopb FOLDER' names its unpacked sources.
Name:           lockfs
Version:        0
Release:        1%{?dist}
Summary:        File locks that work across machines
# The owner has not chosen a licence yet.
License:        LicenseRef-All-Rights-Reserved
Source0:        lockfs-%{version}.tar.gz
ExcludeArch:    %{ix86} %{arm}

BuildRequires:  gcc
BuildRequires:  make
BuildRequires:  pkgconfig(fuse3) >= 3.10
BuildRequires:  pkgconfig(libisal)
BuildRequires:  pkgconfig(json-c) >= 0.14
BuildRequires:  pkgconfig(libmicrohttpd)
BuildRequires:  pkgconfig(libuv) >= 1.40
BuildRequires:  pkgconfig(ncursesw)
BuildRequires:  pkgconfig(openssl) >= 1.1.1
BuildRequires:  protobuf-compiler
BuildRequires:  python3-protobuf
%if %{undefined nanopb}
BuildRequires:  nanopb-devel
BuildRequires:  nanopb-python3
%endif
Recommends:     fuse3

%global make_arguments LTO=1 PREFIX=%{_prefix} CFLAGS='%{optflags}' LDFLAGS='%{?build_ldflags}' %{?nanopb:NANOPB=%{nanopb}}

%description
lockfs is a distributed lock service that programs reach as a filesystem. With
the same directory /locks on several machines, flock(1), lockfiles and fcntl(2)
exclude each other across all of them.

A lock ends with the program that holds it, or soon after the failure of its
machine, and comes with a number by which a database can refuse late writes.
Locks survive the failure of a machine if there are at least three.

%prep
%setup -q

%build
%make_build %{make_arguments}

%install
%make_install %{make_arguments}
echo '.so man8/lockfsd.8' >%{buildroot}%{_mandir}/man8/mount.fuse.lockfs.8
cp -a examples %{buildroot}%{_datadir}/doc/lockfs
# Where sbin is a part of bin, as on Fedora from 42 on.
if [ %{_sbindir} != %{_prefix}/sbin ]; then
    mv %{buildroot}%{_prefix}/sbin/* %{buildroot}%{_sbindir}
fi

# Stops the installation while this node has data that only an earlier release can back up.
%pre -f debian/lockfs.preinst

# The service starts at once, whatever the presets say: it begins no cluster, but keeps programs from
# taking locks in /locks that hold on this machine only. An upgrade reloads the daemon, which leaves
# the old one alone if the new one cannot take over. No later scriptlet may fail.
%post
if [ "$1" = 1 ]; then
    systemctl --quiet enable lockfsd.service 2>/dev/null || :
fi
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
    if [ "$1" = 1 ]; then
        systemctl start lockfsd.service || :
    fi
    if ! systemctl --quiet is-active lockfsd.service; then
        echo "lockfsd is not running: see 'systemctl status lockfsd'" >&2
    elif [ "$1" = 1 ]; then
        cat /locks/NO-CLUSTER-YET 2>/dev/null || :
    elif ! systemctl reload lockfsd.service; then
        echo "The new lockfsd has not taken over: see 'journalctl -u lockfsd'." >&2
        echo "'systemctl restart lockfsd' starts it, but may end the locks of this node." >&2
    fi
elif [ "$1" = 1 ]; then
    echo "systemd is not running here, so lockfsd was not started." >&2
    echo "Run 'lockfs init' to start a new cluster, or 'lockfs join JOIN_TOKEN' to join one." >&2
fi

# With lockfsd goes the guard of its mount point.
%preun
if [ "$1" = 0 ]; then
    if [ -d /run/systemd/system ]; then
        systemctl stop lockfsd.service || :
    fi
    systemctl --quiet disable lockfsd.service 2>/dev/null || :
    if grep -qs ' /locks ' /proc/self/mounts || [ -e /locks ]; then
        %{_sbindir}/lockfsd --remove-guard /locks || :
    fi
    if grep -qs '^[[:space:]-]*mount\b' /etc/lockfs/lockfsd.conf /etc/lockfs/conf.d/*.conf; then
        %{_sbindir}/lockfsd --config /etc/lockfs/lockfsd.conf --remove-guard || :
    fi
fi

# Where there is no directory, nobody can take a lock in it that is none.
%postun
if [ "$1" = 0 ]; then
    rmdir /locks 2>/dev/null || :
    if [ -d /run/systemd/system ]; then
        systemctl daemon-reload || :
    fi
    if [ -e /var/lib/lockfs ]; then
        echo "The data of this node is kept in /var/lib/lockfs" >&2
    fi
fi

%files
%doc %{_datadir}/doc/lockfs
%{_bindir}/lockfs
%{_sbindir}/lockfsd
%{_sbindir}/mount.fuse.lockfs
%{_prefix}/libexec/lockfs
%{_prefix}/lib/systemd/system/lockfsd.service
%{_prefix}/lib/systemd/system/lockfs-services.target
%{_includedir}/lockfs.h
%{_mandir}/man[1578]/*lockfs*
%{_datadir}/bash-completion
%{_datadir}/fish
%{_datadir}/zsh
%dir %{_sysconfdir}/lockfs
%dir %{_sysconfdir}/lockfs/conf.d
%config(noreplace) %{_sysconfdir}/lockfs/lockfsd.conf
