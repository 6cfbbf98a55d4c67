# The daemon, and a static `lockfs` that other images can copy. `make image` builds this file.
# docs/recipes.md says how to run the image, and examples/kubernetes has manifests.

ARG BASE=docker.io/library/debian:bookworm-slim

FROM $BASE AS build
WORKDIR /src
COPY debian/control debian/
COPY tests/install_packages tests/
RUN apt-get -q update && apt-get -q -y install --no-install-recommends make && tests/install_packages build
COPY Makefile ./
COPY raft raft
COPY fs fs
COPY client-tools client-tools
# The packages of libraries have other names in each release of Debian, so dpkg is asked for them.
RUN make -j"$(nproc)" BUILD=out out/lockfsd out/lockfs-web static && strip out/lockfsd out/lockfs-web out/lockfs-static && \
    objdump -p out/lockfsd out/lockfs-web | awk '$1 == "NEEDED" { print "*/" $2 }' | xargs dpkg --search | cut -d: -f1 | sort -u >libraries

FROM $BASE
COPY --from=build /src/libraries /tmp/
# curl is for kubernetes-voter.
RUN apt-get -q update && apt-get -q -y install --no-install-recommends curl $(cat /tmp/libraries) && \
    apt-get clean && rm -r /tmp/libraries /var/lib/apt/lists/*
RUN mkdir /run/lockfs && ln -s /run/lockfs/locks /locks
COPY --from=build /src/out/lockfsd /usr/sbin/lockfsd
COPY --from=build /src/out/lockfs-static /usr/bin/lockfs
COPY --from=build /src/out/lockfs-web /usr/libexec/lockfs/
COPY examples/kubernetes/kubernetes-voter /usr/sbin/
VOLUME /var/lib/lockfs
EXPOSE 7101
# A container that lacks its data must not begin a second cluster, so only `lockfs init` begins one.
ENTRYPOINT ["lockfsd", "--foreground", "--wait-for-cluster", "--mount", "/run/lockfs/locks"]
CMD []
