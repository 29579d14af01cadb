# The .deb and the .rpm. tools/scripts/package.sh sets the variables and runs nfpm in the directory with the files.
name: manykv
arch: ${ARCH}
platform: linux
version: ${VERSION}
version_schema: none
section: database
priority: optional
maintainer: The manykv Authors
vendor: The manykv Authors
homepage: https://github.com/manykv/manykv
license: Apache-2.0
description: |-
  replicated, sharded key-value store for many keys in one call
  A cluster of nodes that keeps acknowledged writes on a majority of disks, and
  the commands to use it. A node is started by the operator, once it has its
  configuration and certificates in /etc/manykv.

contents:
  - {src: manykv, dst: /usr/bin/manykv}
  - {src: manykv.1.gz, dst: /usr/share/man/man1/manykv.1.gz}
  - {src: completion/manykv.bash, dst: /usr/share/bash-completion/completions/manykv}
  - {src: completion/_manykv, dst: /usr/share/zsh/vendor-completions/_manykv, packager: deb}
  - {src: completion/_manykv, dst: /usr/share/zsh/site-functions/_manykv, packager: rpm}
  - {src: completion/manykv.fish, dst: /usr/share/fish/vendor_completions.d/manykv.fish}
  - {src: manykv.service, dst: /lib/systemd/system/manykv.service, packager: deb}
  - {src: manykv.service, dst: /usr/lib/systemd/system/manykv.service, packager: rpm}
  - {src: manykv.toml, dst: /usr/share/doc/manykv/examples/manykv.toml}
  - {src: copyright, dst: /usr/share/doc/manykv/copyright}

scripts:
  postinstall: postinst
  preremove: prerm
  postremove: postrm

overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [shadow-utils]

rpm:
  buildhost: localhost # otherwise this machine's name
