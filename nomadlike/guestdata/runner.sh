#!/bin/sh
# Kilonova's runner places the files of a job in a guest, runs its command, and sends status and output to the host.
#
# Each role is a process of its own, so that the death of one ends neither the command nor its output. All that they
# share is in files. Their stdout and stderr are one pipe, which becomes the slot's log.
#
# A program is a folder with a file for each value, so that nothing is parsed or evaluated:
#   version, made, restored (if it is from a backup),
#   user, batch (in a run), command/N, env/ID, sum (of all that restarts the command), key, first-key,
#   files/ID/{path,content,mode,owner,on-change,sum}
# shellcheck disable=SC2015 # A && B || C is meant as it reads
run=/run/kilonova-runner
lib=/var/lib/kilonova-runner
url=http://169.254.169.254/kilonova/v1
export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
umask 077

role=$1
program=$run/program
zero=1000000000000000  # the name of a file of the log is its offset plus this, so that names sort
kept=$((16 << 20))     # bytes of the log; more than a host keeps, for the next host and for outages

say() { printf 'kilonova: %s\n' "$*"; }

have() { command -v "$1" >/dev/null; }

get() { # FILE: sets word to its first word; fails if it has none
	word=
	read -r word _ 2>/dev/null <"$1"
	[ -n "$word" ]
}

load() { # FILE: sets value to its content, with all newlines
	value=$(cat "$1" && echo .)
	value=${value%.}
}

same() { # FILE FILE: whether both have the same word
	get "$1" && set -- "$word" "$2" && get "$2" && [ "$1" = "$word" ]
}

clock() { # sets now, in hundredths of a second
	get /proc/uptime
	now=${word%.*}${word#*.}
}

call() { # PATH [FILE]: posts the token and the file to the host; the answer is in $answer
	answer=$run/$role.answer
	rm -f "$answer" # the request of a killed process may still write to it
	set -- "$url/$1" "${2:-$run/token}"
	if have curl; then
		curl -qfs --noproxy '*' -m 40 -H Expect: --data-binary "@$2" "$1"
	elif have wget; then
		timeout 40 wget -q -Y off -O - --post-file "$2" "$1"
	else # urllib would take seconds to load on an emulated processor
		python3 -IS -c '
import _socket, sys
_, _, address, path = sys.argv[1].split("/", 3)
host, _, port = address.partition(":")
body, s = open(sys.argv[2], "rb").read(), _socket.socket()
s.settimeout(40)
s.connect((host, int(port or 80)))
s.sendall(b"POST /%s HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s" % (path.encode(), len(body), body))
head, _, body = b"".join(iter(lambda: s.recv(65536), b"")).partition(b"\r\n\r\n")
assert head.split()[1] == b"200" and b"Content-Length: %d" % len(body) in head.split(b"\r\n")
sys.stdout.buffer.write(body)' "$1" "$2"
	fi >"$answer" 2>/dev/null
}

# Processes

alive() { get "$run/$1.pid" && kill -0 "$word" 2>/dev/null; }

signal() { get "$run/$2.pid" && kill "-$1" "-$word" 2>/dev/null; } # SIGNAL NAME: for a whole group

wake() { get $run/main.pid && kill -USR1 "$word" 2>/dev/null; }

ensure() { # ROLE: starts it unless it runs
	alive "$1" && return
	signal KILL "$1"
	setsid sh "$0" "$1" &
	echo $! >"$run/$1.pid"
}

as_user() { # USER COMMAND...: replaces this process
	name=$1
	shift
	entry=$(getent passwd "$name" 2>/dev/null || awk -F: -v name="$name" '$1 == name || $3 == name' /etc/passwd)
	[ -n "$entry" ] || { say "the guest has no user $name"; exit 126; }
	IFS=: read -r name _ uid gid _ home _ <<-END
		$entry
	END
	cd "$home" 2>/dev/null || cd / || exit
	umask 022
	set -- env -i "PATH=$PATH" "HOME=$home" "USER=$name" "LOGNAME=$name" "$@"
	[ "$uid" != "$(id -u)" ] || exec "$@"
	! setpriv --reuid 0 true 2>/dev/null || exec setpriv --reuid "$uid" --regid "$gid" --init-groups "$@"
	# shellcheck disable=SC2016 # for the inner shell
	exec su -s /bin/sh -c 'exec "$@"' -- "$name" sh "$@"
}

with_env() { # USER COMMAND...: as_user with the job's environment, below the command in wrapper
	user=$1
	shift
	set -- /bin/sh -c 'exec "$@"' sh "$@" # env would take a name with = for a variable
	for file in "$program"/env/*; do
		load "$file"
		set -- "$value" "$@"
	done
	# shellcheck disable=SC2086 # it has several words, and is found without the job's PATH
	as_user "$user" $wrapper env "$@"
}

signal_child() { # SIGNAL: for all processes of the command; fails if there are none
	# Its cgroup also has those that have left its process group.
	members=$(get $run/cgroup && cat "$word/cgroup.procs" 2>/dev/null)
	[ -n "$members" ] || { signal "$1" child; return; }
	# shellcheck disable=SC2086 # it has several words
	kill "-$1" $members 2>/dev/null || :
}

end_child() { # ends all processes of the command: by SIGTERM, and after 10 s by SIGKILL
	! mkdir $run/ending 2>/dev/null || signal_child TERM
	clock
	deadline=$((now + 1000))
	while signal_child 0 && clock && [ "$now" -lt $deadline ]; do sleep 0.1; done
	for _ in 1 2 3 4 5; do signal_child KILL && sleep 0.1 || break; done # a process may fork meanwhile
}

stop_command() {
	while alive command && [ ! -s $run/child.pid ]; do sleep 0.1; done
	end_child
	while alive command; do sleep 0.1; done
	rm -rf $run/ending $run/child.pid $run/command.pid $run/began
}

start_command() {
	rm -f "$result"
	clock
	echo "$now" >$run/began
	ensure command
}

# Files and keys

enter_draft() { # PATH: goes to a new private directory beside it, and sets name; for a subshell
	# A user who owns a directory on the way can swap names in it, but cannot move this process.
	name=${1#/} me=$(id -u)
	cd / || exit
	while [ "${name#*/}" != "$name" ]; do
		step=${name%%/*} name=${name#*/} parent=$PWD
		[ -d "./$step" ] || mkdir -m 755 "./$step"
		cd -P "./$step" || exit
		[ "$PWD" = "${parent%/}/$step" ] || case $(stat -c %u:%A "$parent") in
			"$me":d????-??-?) ;;
			*) say "$parent/$step is a link that other users can change" && exit 1 ;;
		esac
	done
	[ ! -d "./$name" ] || { say "$1 is a directory" && exit 1; }
	parent=$PWD
	draft=$(mktemp -d .kilonova.XXXXXX) && cd -P "./$draft" || exit
	[ "$PWD" = "${parent%/}/$draft" ] && [ "$(stat -c %u .)" = "$me" ] || exit
	trap 'rm -f file; cd -P .. && rmdir "$draft"' EXIT
}

owner_of() { # ID: sets owner to USER:GROUP
	get "$program/files/$1/owner"
	case $word in *:*) owner=$word ;; *) owner=$word:$(id -g "$word" 2>/dev/null || echo "$word") ;; esac
}

has_file() { # ID: whether the guest has that very file, so that a revert or a reboot succeeds on a full disk
	load "$own/paths/$1" && owner_of "$1" && get "$program/files/$1/mode" || return
	[ -n "$(find "$value" -prune -type f -user "${owner%:*}" -group "${owner#*:}" -perm "$word")" ] &&
		timeout 10 cmp -s "$value" "$program/files/$1/content"
} 2>/dev/null

write_file() ( # ID
	from=$program/files/$1
	load "$from/path"
	enter_draft "$value"
	if [ ! -s "$own/paths/$1" ]; then # a revert needs the file that the guest has had
		[ ! -e "../$name" ] || cp -a "../$name" "$own/originals/$1" || exit
		cp "$from/path" "$own/paths/$1" || exit
	fi
	cp "$from/content" file && owner_of "$1" && chown "$owner" file &&
		get "$from/mode" && chmod "$word" file && mv -fT file "../$name"
)

remove_file() ( # ID
	load "$own/paths/$1"
	enter_draft "$value"
	if [ -e "$own/originals/$1" ] || [ -L "$own/originals/$1" ]; then
		cp -a "$own/originals/$1" file && mv -fT file "../$name"
	else
		rm -f "../$name"
	fi
)

place_files() {
	for file in "$own"/paths/*; do
		id=${file##*/}
		[ -s "$file" ] && [ ! -d "$program/files/$id" ] || continue
		rm -f "$run/placed/$id" "$run/due/$id"
		remove_file "$id" && rm -f "$file" "$own/originals/$id"
	done
	for file in "$program"/files/*; do
		id=${file##*/}
		[ -d "$file" ] && ! same "$file/sum" "$run/placed/$id" || continue
		state=file-$id
		rm -f "$run/placed/$id"
		write_file "$id" || has_file "$id" || return
		# A command that has not started in this boot needs no word of its files.
		if [ -f $run/sum ] || [ ! -d $program/command ]; then : >"$run/due/$id"; fi
		cp "$file/sum" "$run/placed/$id"
	done
}

announce_files() { # runs on_change of the files that were placed
	for due in "$run"/due/*; do
		state=change-${due##*/}
		if [ -s "$program/files/${due##*/}/on-change" ]; then
			load "$program/files/${due##*/}/on-change"
			get $run/child.pid
			wrapper="KILONOVA_PID=$word timeout -s KILL 60"
			(with_env "$(id -u)" /bin/sh -c "$value") || return
			rm -f $run/reported
			report starting
		fi
		rm -f "$due"
	done
}

place_key() { # gives cloud-init's default user the key in place of the earlier ones, which root loses too
	state=key
	key=$(cat $program/key)
	[ "$key" != "$(cat $run/key 2>/dev/null || echo none)" ] || return 0
	if [ -f "$own/keys" ] || [ "$key" != "$(cat $program/first-key)" ]; then
		# Some guests install the first key at each boot. Only what differs is written, as the disk may be full.
		known=$({ cat "$own/keys" 2>/dev/null; awk 'NF > 1 { print $2 }' $program/first-key $program/key; } | sort -u)
		[ "$known" = "$(cat "$own/keys" 2>/dev/null)" ] ||
			{ printf '%s\n' "$known" >"$own/keys.new" && mv "$own/keys.new" "$own/keys"; } || return
		login=$(cloud-init query merged_system_cfg.system_info.default_user.name 2>/dev/null ||
			cloud-init query system_info.default_user.name 2>/dev/null)
		id "$login" >/dev/null 2>&1 || login=root
		# shellcheck disable=SC2016 # for the inner shell
		edit='umask 077; mkdir -p .ssh && cd .ssh && touch authorized_keys || exit
			[ "$(grep -F -e "$1" authorized_keys)" != "$2" ] || exit 0
			grep -vF -e "$1" authorized_keys >kilonova.new
			[ $? -le 1 ] && { [ -z "$2" ] || printf "%s\n" "$2" >>kilonova.new; } && mv kilonova.new authorized_keys'
		[ -s "$own/keys" ] || return
		[ "$login" = root ] || (as_user root /bin/sh -c "$edit" sh "$(cat "$own/keys")" "") || return
		(as_user "$login" /bin/sh -c "$edit" sh "$(cat "$own/keys")" "$key") || return
	fi
	cp $program/key $run/key
}

fetch() { # replaces the program
	call program && rm -rf $run/next && mkdir $run/next || return
	if have tar; then tar -xmf "$answer" -C $run/next; else python3 -m tarfile -e "$answer" $run/next; fi || return
	if [ -f $run/next/restored ] && get $program/made && [ "$word" -gt "$(cat $run/next/made)" ]; then
		say "the cluster was restored; this guest keeps its newer program until the next change or reboot"
		cp $run/next/version $program/version
	else
		rm -rf $program $run/applied && mv $run/next $program
	fi
}

apply() { # brings the guest to the program; after a failure, state says why
	place_key && place_files || return
	if ! same $program/sum $run/sum; then
		! alive child || say "the job has changed, so the command is stopped"
		stop_command
		[ -f $program/batch ] || rm -f "$result"
		pause=0 next_start=0 life=starting
		cp $program/sum $run/sum
		supervise
	fi
	# A command that has only just started may not handle a signal yet.
	state=$life
	for due in "$run"/due/*; do
		[ ! -s "$program/files/${due##*/}/on-change" ] || [ "$life" = running ] || return
	done
	announce_files && : >$run/applied
}

# Output

measure() { # sets oldest and end, which are offsets plus zero, and last, the newest file; removes the oldest ones
	set -- "$log"/1*
	oldest=$zero end=$zero last=/dev/null
	[ -f "$1" ] || return 0
	for last; do :; done
	end=$((${last##*/} + $(wc -c <"$last")))
	while [ $# -gt 1 ] && [ "${2##*/}" -le $((end - kept)) ]; do
		rm -f "$1" "$run/spill/${1##*/}"
		shift
	done
	oldest=${1##*/}
}

read_log() { # OFFSET: prints at most 1 MiB from there
	from=$1
	set -- "$log"/1*
	while [ $# -gt 1 ] && [ "${2##*/}" -le "$from" ]; do shift; done
	[ ! -f "$1" ] || cat "$@" 2>/dev/null | tail -c "+$((from - ${1##*/} + 1))" 2>/dev/null | head -c $((1 << 20))
}

report() { # STATE: sends it with the next output, if the host lacks either
	get $program/version
	status="version=$word&state=$1"
	measure
	[ "$sent" -ge "$oldest" ] || sent=$oldest
	get $run/reported
	[ "$word" != "$status" ] || [ "$sent" -lt "$end" ] || return 0
	echo "$status" >$run/reported
	post=$run/$$.post # the wget of a killed process reads its file again for each attempt
	{ cat $run/token && if [ "$sent" -lt "$end" ]; then read_log "$sent" | base64; fi; } >"$post"
	if call "report?$status&offset=$((sent - zero))&oldest=$((oldest - zero))" "$post" && get "$answer"; then
		sent=$((zero + word))
	else
		: >$run/reported
		return 1
	fi
}

align_log() { # makes the log continue the host's, which has more after a rebuild or a loss of power
	until call 'report?offset=0' && get "$answer"; do sleep 1; done
	at_host=$((zero + word)) end=$zero
	set --
	for file in "$log"/1*; do
		[ -f "$file" ] || { rm -f "$file" && continue; }
		[ "${file##*/}" = "$end" ] || rm -f "$@"
		set -- "$@" "$file"
		end=$((${file##*/} + $(wc -c <"$file")))
	done
	[ "$end" -ge $at_host ] || { rm -f "$@" && : >"$log/$at_host"; }
}

# Roles

role_install() { # at each boot: takes the token from the config drive, which then only root can read
	drive=$(findfs LABEL=config-2 2>/dev/null || findfs LABEL=CONFIG-2) || exit
	(umask 022 && mkdir -p /run/udev/rules.d)
	for node in "$drive" "/sys/class/block/${drive##*/}/device/scsi_generic"/*; do
		[ -e "$node" ] || continue
		printf 'KERNEL=="%s", GROUP:="root", MODE:="0600", TAG-="uaccess", ENV{UDISKS_SYSTEM}="1"\n' "${node##*/}"
		chown 0:0 "/dev/${node##*/}" && chmod 600 "/dev/${node##*/}" || exit
	done >/run/udev/rules.d/72-kilonova.rules
	! have udevadm || udevadm control --reload
	mkdir $run/drive && mount -r -t iso9660,vfat "$drive" $run/drive || exit
	cp $run/drive/kilonova/token $run/drive/kilonova/instance $run
	umount $run/drive
	[ -s $run/token ] || exit
	cgroups=$(awk '$3 == "cgroup2" { print $2; exit }' /proc/mounts)
	[ -n "$cgroups" ] || { mkdir $run/cgroups && mount -t cgroup2 none $run/cgroups 2>/dev/null && cgroups=$run/cgroups; }
	[ -z "$cgroups" ] || echo "$cgroups/kilonova-command" >$run/cgroup
	if [ -d /run/systemd/system ]; then
		# Waiting for the unit would block cloud-init, and a unit that a target wants would make a cycle.
		systemd-run -q --no-block --unit kilonova-runner -p After=cloud-final.service -p Restart=always \
			-p RestartSec=1 -p StartLimitIntervalSec=0 -p KillMode=process -p IgnoreSIGPIPE=no \
			-p "ExecStopPost=-/bin/sh $0 stop" /bin/sh "$0" main
	fi
	setsid sh "$0" boot </dev/null >/dev/null 2>&1 &
}

role_boot() {
	until call wait; do sleep 2; done # the host learns that there is a runner, however long user data takes
	[ ! -d /run/systemd/system ] || exit 0
	! have cloud-init || cloud-init status --wait
	until [ -f $run/stopped ]; do
		sh "$0" main
		sleep 1
	done
}

role_stop() { # when the guest shuts down
	[ ! -d /run/systemd/system ] || [ "$(systemctl is-system-running)" = stopping ] || exit 0
	: >$run/stopped
	! alive main || kill -KILL "$word"
	rm -f $run/*.post
	stop_command
	[ ! -f $run/finished ] || exit 0
	measure
	sent=$end
	: >$run/reported
	report stopped && report stopped
}

role_watch() { # waits for the next version
	while :; do
		get $run/wanted
		call "wait?version=$word" && mv "$answer" $run/wanted || { sleep 2; continue; }
		: >$run/reported
		wake
	done
}

role_spool() { # copies the pipe to the log; dd writes each block as soon as it has read it
	while :; do
		for last in "$log"/1*; do :; done
		if [ -f "$last" ]; then end=$((${last##*/} + $(wc -c <"$last"))); else end=$zero; fi
		if [ -n "$full" ]; then # the next file is in memory
			{ echo && say "the guest's disk is full, and some output is missing"; } >"$run/spill/$end" &&
				ln -sf "$run/spill/$end" "$log/$end" || dd if=$run/pipe of=/dev/null bs=65536 count=16
		fi
		full=
		dd if=$run/pipe bs=4096 count=1024 >>"$log/$end" || full=yes
	done 2>/dev/null
}

role_command() { # runs the command once, and records its exit code
	[ ! -f $program/batch ] || { mkdir "$own/started" && sync; } || exit
	# The shell lets its background processes ignore SIGINT and SIGQUIT.
	! env --default-signal true 2>/dev/null || set -- env --default-signal
	{ "$@" setsid sh "$0" child; } 2>/dev/null # this shell would say "Terminated"
	code=$?
	if [ ! -f $run/stopped ]; then # a command that a shutdown has ended may say 0
		echo $code >"$result"
		[ ! -f $program/batch ] || cp "$result" "$own/result" 2>/dev/null
	fi
	end_child
	say "the command has exited with code $code"
	wake
}

role_child() {
	# Programs read their limits from the cgroup, whatever their user. Without one, the process group must do.
	! get $run/cgroup || { (umask 022 && mkdir -p "$word") && echo $$ >"$word/cgroup.procs"; } 2>/dev/null
	echo $$ >$run/child.pid
	exec 2>&1
	for file in "$program"/command/*; do
		load "$file"
		set -- "$@" "$value"
	done
	get $program/user
	with_env "$word" "$@"
}

supervise() { # starts the command when it is due, and sets life to its state
	clock
	if [ ! -d $program/command ]; then
		life=running
	elif alive command || alive child; then
		if get "$result"; then
			life=exited-$word
		elif get $run/began && [ "$now" -ge $((word + 100)) ]; then # one that ends at once never counts as running
			life=running
		fi
	elif [ -f $program/batch ]; then
		if [ -d "$own/started" ]; then finish; else start_command; fi
	elif get $run/began; then
		[ "$now" -lt $((word + 6000)) ] || pause=0
		pause=$((pause < 1500 ? 2 * pause + 100 : 3000))
		next_start=$((now + pause))
		get "$result"
		life=exited-${word:-137}
		stop_command
	elif [ "$now" -ge "$next_start" ]; then
		start_command
	fi
}

finish() { # ends a run: sends the rest of the log and the result, and powers off
	get "$result" || cp "$own/result" "$result" 2>/dev/null # of an earlier boot
	get "$result" || say "the command was interrupted, and has no exit code"
	sync
	for _ in 1 2 3 4 5 6 7 8 9 10; do # the pipe is empty when the runner's last line is in the log
		ensure spool
		measure
		! read_log $((end - 80 > oldest ? end - 80 : oldest)) | grep -q 'kilonova: the command' || break
		sleep 1
	done
	measure
	final=$end
	: >$run/reported
	until report starting && [ "$sent" -ge "$final" ]; do sleep 1; done
	until ! get "$result" || call "result?code=$word"; do sleep 2; done
	: >$run/finished
	poweroff
	exec sleep 600
}

role_main() {
	trap 'woken=yes' USR1
	echo $$ >$run/main.pid
	rm -f $run/*.post
	for old in "$lib"/*; do # of the instance that the image was made from
		[ "$old" = "$own" ] || rm -rf "$old"
	done
	mkdir -p "$log" "$own/paths" "$own/originals" $run/placed $run/due $run/spill
	[ -p $run/pipe ] || { align_log && mkfifo -m 622 $run/pipe; } || exit # any user may open /dev/stdout
	exec </dev/null 1<>$run/pipe 2>&1
	measure
	sent=$end life=starting pause=0 next_start=0 next_apply=0
	: >$run/reported
	while :; do
		woken=
		ensure spool
		ensure watch
		if get $run/wanted && ! same $run/wanted $program/version && fetch; then next_apply=0; fi
		! same $program/sum $run/sum || supervise
		clock
		if [ -f $program/version ] && [ ! -f $run/applied ] && [ "$now" -ge $next_apply ] && ! apply; then
			[ "$state" = "$life" ] || next_apply=$((now + 1000))
			if [ -f $program/batch ]; then
				[ -d "$own/started" ] || { say "the command cannot start without its files" && echo 126 >"$result"; }
				finish
			fi
		fi
		if [ -f $run/applied ]; then report "$life"; else report "${state:-starting}"; fi
		[ -n "$woken" ] || { sleep 1 & wait $!; }
	done
}

get $run/instance
own=$lib/$word
log=$own/log
result=$run/result # a full disk must not lose it
shift
"role_$role"
