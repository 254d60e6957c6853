#!/bin/sh
# The user data of the test's guests. It prints a line of facts to the serial console for each round, also after a
# reboot. It needs only what both BusyBox and the cloud images of distributions have.
name='{{.Name}}' peer='{{.Peer}}' port='{{.Port}}' mtu='{{.MTU}}'
floating='{{.Floating}}' gateway='{{.Gateway}}' metadata='{{.Metadata}}'

export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C
state=/var/lib/kilonova-selftest

has() { command -v "$1" >/dev/null; }

lacks_tools() { ! has ping || ! has cmp || ! has timeout; }

answers() { # ADDRESS [SIZE]: whether a packet of that size is answered; its headers take 28 bytes
	[ -n "$1" ] && ping -c 1 -W 2 -s $((${2:-84} - 28)) "$1" >/dev/null
}

fact() { # NAME COMMAND...
	key=$1
	shift
	if "$@"; then echo "$key=1"; else echo "$key=0"; fi
}

fetch() {
	if has curl; then
		timeout 20 curl -fs "$1"
	elif has wget; then
		timeout 20 wget -qO- "$1"
	else
		python3 -c 'import sys, urllib.request as r; print(r.urlopen(sys.argv[1], timeout=20).read())' "$1"
	fi
}

# Not a part of the rounds, because a try can take long.
await_metadata() {
	until fetch "$metadata" | grep -q "$name"; do
		echo >>$state/metadata-failures
		sleep 1
	done
	touch $state/metadata
}

# Nothing listens at the port, so a refusal shows that packets pass.
port_is_open() {
	[ -n "$peer" ] || return 1
	if has bash; then
		timeout 3 bash -c "</dev/tcp/$peer/$port"
	else
		timeout 3 nc "$peer" "$port"
	fi 2>&1 | grep -q refused
}

largest_packet() {
	good=84 bad=$mtu
	if answers "$peer" "$mtu"; then
		good=$mtu
	elif ! answers "$peer"; then
		good=0 bad=0
	elif known=$(cat $state/packet) && answers "$peer" "$known" && ! answers "$peer" $((known + 1)); then
		good=$known bad=0 # the search takes long
	fi
	while [ $((bad - good)) -gt 1 ]; do
		size=$(((good + bad) / 2))
		if answers "$peer" $size; then good=$size; else bad=$size; fi
		echo "$good" >$state/packet
	done
	echo "packet=$good"
}

# Writes once, to a disk that came after the first boot. A reboot can rename the disks, so it reads all of that size.
volume_has_data() {
	for path in /sys/block/*d[a-z]; do
		disk=${path##*/}
		[ -b "/dev/$disk" ] && [ "$(cat "$path/size")" = 2097152 ] || continue
		if [ ! -f $state/written ] && ! grep -qx "$disk" $state/disks; then
			dd if=$state/data of="/dev/$disk" bs=1M conv=fsync && touch $state/written && sync
		fi
		[ -f $state/written ] && dd if="/dev/$disk" bs=1M count=1 iflag=direct | cmp -s - $state/data && return
	done
	return 1
}

rounds() {
	echo >>$state/boots
	sync
	# Without memory for fragments, a packet that was split on its way is lost.
	echo 0 >/proc/sys/net/ipv4/ipfrag_low_thresh
	echo 0 >/proc/sys/net/ipv4/ipfrag_high_thresh
	[ -z "$metadata" ] || [ -f $state/metadata ] || await_metadata &
	console=/dev/ttyS0
	[ -c $console ] && echo >$console || console=/dev/console
	boot=$(wc -l <$state/boots) round=0
	while true; do
		round=$((round + 1))
		facts=$(
			largest_packet &
			fact open port_is_open &
			fact floating answers "$floating" &
			fact gateway answers "$gateway" &
			fact volume volume_has_data
			fact lacks_tools lacks_tools
			fact metadata [ -f $state/metadata ]
			echo "metadata_failures=$(wc -l <$state/metadata-failures)"
			wait
		)
		# shellcheck disable=SC2086 # joins the lines
		echo KILONOVA-SELFTEST boot=$boot round=$round $facts end >$console
		sleep 1
	done
}

if [ "$1" = rounds ]; then
	rounds
fi
if [ ! -d $state ]; then
	mkdir -p $state
	touch $state/metadata-failures
	ls /sys/block >$state/disks
	head -c 1048576 /dev/urandom >$state/data
	cp "$0" $state/probe
	at_boot=/var/lib/cloud/scripts/per-boot/kilonova-selftest
	[ -d ${at_boot%/*} ] || at_boot=/etc/rc.local
	cp "$0" $at_boot
	chmod +x $at_boot
fi
setsid sh $state/probe rounds </dev/null >/dev/null 2>&1 &
