# The contents of the .deb and the .rpm: the tree that `make install` creates. Files in system
# directories are listed individually.
name: orch
arch: ${ARCH}
platform: linux
version: ${PACKAGE_VERSION}
version_schema: none
section: admin
priority: optional
maintainer: ${MAINTAINER}
license: Apache-2.0
description: |
  Runs HTTP services in containers on a cluster of equal nodes.
  Every node serves port 80, any node can fail, and crashed containers are replaced within a second.
overrides:
  deb:
    depends: [iptables, passwd]
    # apt installs the first one unless another is installed. The others conflict with docker.io,
    # and apt may remove one that is not listed.
    recommends: ["docker.io | docker-ce | docker-ce-cli | moby-engine | podman-docker", restic]
  rpm:
    depends: [iptables, shadow-utils]
    recommends: ["(moby-engine or docker-ce or docker)", restic]
rpm: {buildhost: localhost} # defaults to the name of the build machine
contents:
  - {src: usr/bin/orchd, dst: /usr/bin/orchd}
  - {src: usr/bin/orchctl, dst: /usr/bin/orchctl}
  - {src: usr/bin/orchaws, dst: /usr/bin/orchaws}
  - {src: usr/lib/systemd/system/orchd.service, dst: /usr/lib/systemd/system/orchd.service}
  - {src: usr/lib/systemd/system/orchd.socket, dst: /usr/lib/systemd/system/orchd.socket}
  - {src: usr/lib/systemd/system/orchd-volumes.socket, dst: /usr/lib/systemd/system/orchd-volumes.socket}
  - {src: usr/lib/systemd/system/orchd-volumes@.service, dst: /usr/lib/systemd/system/orchd-volumes@.service}
  - {src: usr/lib/systemd/system/orchd-restore.socket, dst: /usr/lib/systemd/system/orchd-restore.socket}
  - {src: usr/lib/systemd/system/orchd-restore@.service, dst: /usr/lib/systemd/system/orchd-restore@.service}
  - {src: usr/lib/systemd/system/orchd-watchdog.socket, dst: /usr/lib/systemd/system/orchd-watchdog.socket}
  - {src: usr/lib/systemd/system/orchd-watchdog@.service, dst: /usr/lib/systemd/system/orchd-watchdog@.service}
  - {src: usr/lib/systemd/system/orchaws.service, dst: /usr/lib/systemd/system/orchaws.service}
  - {src: usr/lib/systemd/system/acts-save.service, dst: /usr/lib/systemd/system/acts-save.service}
  - {src: usr/lib/systemd/system/acts-save.timer, dst: /usr/lib/systemd/system/acts-save.timer}
  - {src: package/needrestart.conf, dst: /etc/needrestart/conf.d/orch.conf, type: "config|noreplace", file_info: {mode: 0644}}
  - {src: usr/lib/orch, dst: /usr/lib/orch, type: tree}
  - {src: usr/share/doc/orch, dst: /usr/share/doc/orch, type: tree}
  - {src: "usr/share/man/man1/*", dst: /usr/share/man/man1/}
  - {src: "usr/share/man/man8/*", dst: /usr/share/man/man8/}
  - {src: usr/share/bash-completion/completions/orchctl, dst: /usr/share/bash-completion/completions/orchctl}
  - {src: usr/share/zsh/site-functions/_orchctl, dst: /usr/share/zsh/site-functions/_orchctl}
  - {src: usr/share/fish/vendor_completions.d/orchctl.fish, dst: /usr/share/fish/vendor_completions.d/orchctl.fish}
scripts:
  preinstall: package/preinstall.sh
  postinstall: package/postinstall.sh
  preremove: package/preremove.sh
  postremove: package/postremove.sh
