# The .deb and the .rpm; scripts/package runs nfpm with it in this directory. 'kilonova init' reads it too: for a
# program that no package has brought, it installs those contents that packaging.go embeds.
name: kilonova
arch: ${GOARCH}
version: ${VERSION}
version_schema: none
section: admin
maintainer: The Kilonova maintainers <kilonova-cloud@users.noreply.github.com>
homepage: https://github.com/kilonova-cloud/kilonova
license: Apache-2.0
description: |-
  OpenStack-compatible cloud of virtual machines in one program
  Run 'kilonova init' to make this machine a cloud, or 'kilonova join' to add it
  to one. A machine that is only a server needs no recommended package.

contents:
  - {src: "${PROGRAM}", dst: /usr/bin/kilonova, expand: true}
  - {src: ../LICENSE, dst: /usr/share/doc/kilonova/copyright, packager: deb}
  - {src: ../LICENSE, dst: /usr/share/licenses/kilonova/LICENSE, packager: rpm, type: license}
  - {src: ../THIRD-PARTY-LICENSES, dst: /usr/share/doc/kilonova/THIRD-PARTY-LICENSES}
  - {src: kilonova.hcl, dst: /etc/kilonova/kilonova.hcl, type: config|noreplace}
  - {src: systemd/kilonova.service, dst: /usr/lib/systemd/system/kilonova.service}
  - {src: systemd/kilonova-server.service, dst: /usr/lib/systemd/system/kilonova-server.service}
  - {src: systemd/client.conf, dst: /usr/share/kilonova/client.conf}
  - {src: systemd/server.conf, dst: /usr/share/kilonova/server.conf}
  - {src: prometheus/alerts.yml, dst: /usr/share/kilonova/alerts.yml}
  - {src: grafana/dashboard.json, dst: /usr/share/kilonova/grafana-dashboard.json}
  - {src: systemd/sysusers.conf, dst: /usr/lib/sysusers.d/kilonova.conf}
  - {src: systemd/modules.conf, dst: /usr/lib/modules-load.d/kilonova.conf}
  - {src: systemd/kilonova.link, dst: /usr/lib/systemd/network/70-kilonova.link}
  - {src: apparmor/kilonova, dst: /etc/apparmor.d/abstractions/libvirt-qemu.d/kilonova, type: config, packager: deb}
  - {src: selinux/kilonova.cil, dst: /usr/share/selinux/packages/kilonova.cil}
  - {src: firewalld/policies/kilonova-in.xml, dst: /usr/lib/firewalld/policies/kilonova-in.xml}
  - {src: firewalld/policies/kilonova-out.xml, dst: /usr/lib/firewalld/policies/kilonova-out.xml}
  - {src: firewalld/services/kilonova-api.xml, dst: /usr/lib/firewalld/services/kilonova-api.xml}
  - {src: firewalld/services/kilonova-cluster.xml, dst: /usr/lib/firewalld/services/kilonova-cluster.xml}
  - {src: firewalld/services/kilonova-host.xml, dst: /usr/lib/firewalld/services/kilonova-host.xml}
  - {src: firewalld/services/kilonova-migration.xml, dst: /usr/lib/firewalld/services/kilonova-migration.xml}
  - {src: firewalld/services/kilonova-regions.xml, dst: /usr/lib/firewalld/services/kilonova-regions.xml}
  - {src: firewalld/zones/kilonova.xml, dst: /usr/lib/firewalld/zones/kilonova.xml}
  - {src: ufw/kilonova, dst: /etc/ufw/applications.d/kilonova, type: config, packager: deb}
  - {src: systemd/kilonova-forward.service, dst: /usr/lib/systemd/system/kilonova-forward.service}
  - {src: systemd/kilonova-forward@.service, dst: /usr/lib/systemd/system/kilonova-forward@.service}
  - {src: completions/bash, dst: /usr/share/bash-completion/completions/kilonova}
  - {src: completions/fish, dst: /usr/share/fish/vendor_completions.d/kilonova.fish}
  - {src: completions/zsh, dst: /usr/share/zsh/vendor-completions/_kilonova, packager: deb}
  - {src: completions/zsh, dst: /usr/share/zsh/site-functions/_kilonova, packager: rpm}

scripts:
  postinstall: scripts/postinstall
  preremove: scripts/preremove
  postremove: scripts/postremove

rpm:
  buildhost: localhost # the default, the machine's name, would make each builder's package another one

# The driver has guests on amd64 only, so scripts/package leaves the recommendations out elsewhere.
overrides:
  deb:
    depends: [systemd, kmod, ca-certificates]
    recommends: [libvirt-daemon-system, qemu-system-x86, qemu-utils, ovmf, haproxy]
    suggests: [qemu-block-extra, swtpm-tools, python3-openstackclient, open-iscsi, multipath-tools, nvme-cli, ceph-common]
  rpm:
    depends: [systemd, kmod, ca-certificates]
    recommends: [libvirt-daemon-kvm, libvirt-client, qemu-img, edk2-ovmf, kernel-modules-extra, haproxy]
    suggests: [swtpm-tools, iscsi-initiator-utils, device-mapper-multipath, nvme-cli]
