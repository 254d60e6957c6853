#!/bin/sh
# Writes a raw disk that virt-v2v takes for Debian, without a download. It does not boot: its kernel is empty, and
# its tools are BusyBox and scripts.
# usage: v2v-guest.sh DISK
set -eu
root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
version=6.1.0-1-amd64
modules=lib/modules/$version/kernel
(
	cd "$root"
	mkdir -p bin sbin usr/bin usr/sbin etc/initramfs-tools etc/modprobe.d boot/grub var/lib/dpkg "$modules" \
		dev proc sys tmp
	cp "$(command -v busybox)" bin/busybox
	for program in sh ls cat; do ln -s busybox "bin/$program"; done
	echo 12.0 >etc/debian_version
	printf 'ID=debian\nVERSION_ID="12"\nPRETTY_NAME="Debian GNU/Linux 12"\n' >etc/os-release
	echo 'LABEL=root / ext4 defaults 0 1' >etc/fstab
	echo v2v >etc/hostname
	touch etc/hosts etc/initramfs-tools/modules boot/grub/grub.cfg "boot/vmlinuz-$version" "boot/initrd.img-$version"
	for module in virtio_blk virtio_net virtio_pci; do cp bin/busybox "$modules/$module.ko"; done
	printf 'CONFIG_VIRTIO_BLK=m\nCONFIG_VIRTIO_NET=m\n' >"boot/config-$version"
	printf 'Package: %s\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1-1\n\n' \
		"linux-image-$version" qemu-guest-agent >var/lib/dpkg/status
	{
		echo '#!/bin/sh'
		find boot/*"$version" "lib/modules/$version" | sed 's|^|echo /|'
	} >usr/bin/dpkg
	printf '#!/bin/sh\n' | tee usr/sbin/update-initramfs usr/sbin/grub-mkconfig >usr/sbin/update-grub
	chmod +x usr/bin/* usr/sbin/*
)
mke2fs -q -t ext4 -L root -d "$root" "$1" 400M
