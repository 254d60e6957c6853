//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
)

// guideShell precedes the commands of a page. Its scp leaves the files in $SPOOL, from which the next shell on the
// other machine takes them. It starts two services as Debian's units do.
const guideShell = `cd
if [ -d "$SPOOL/$HOSTNAME" ]; then
	tar -C "$SPOOL/$HOSTNAME" -c . | tar -C / -x --no-overwrite-dir
	rm -r "${SPOOL:?}/$HOSTNAME"
fi
scp() {
	local host=${!#} path
	path=${host#*:}
	path=$SPOOL/${host%:*}${path:-$HOME/}
	mkdir -p "${path%/*}"
	cp "${@:1:$#-1}" "$path"
}
daemon() {
	setsid "${@:2}" </dev/null >>/run/agent.log 2>&1 &
	echo $! >"/run/$1.pid"
}
systemctl() {
	case $* in
	"enable --now keepalived") daemon vrrp-unit keepalived --dont-fork --no-syslog --log-console ;;
	"restart prometheus") daemon prometheus setpriv --reuid prometheus --regid prometheus --init-groups prometheus ;;
	*) command systemctl "$@" ;;
	esac
}
`

// guideSite has the machines of the guides. They have the pages' own addresses, and no route to any other network.
type guideSite struct {
	t     *testing.T
	nodes []*guideMachine
	ops   *guideMachine // also runs the BMCs
}

// guideMachine is a box with the program installed, and with bridges in place of the VLANs.
type guideMachine struct {
	*box
	profile string // runs before each script
}

func newGuideSite(t *testing.T, nodes int) *guideSite {
	testtool.Need(t, "ipmi_sim")
	w := newWire(t)
	w.net = "10.0.0"
	profile := "SPOOL=" + t.TempDir() + "\n" + guideShell
	add := func(number int, name string) *guideMachine {
		m := &guideMachine{w.newNamedBox(number, name), profile}
		m.run(`ip link set ` + hostBridge + ` down
			ip link set ` + hostBridge + ` name bond0.10 up
			ip route add default dev bond0.10
			ip link add br-public up type bridge
			mount -t tmpfs tmpfs /srv
			mkdir /srv/volumes
			mv $K /usr/bin/kilonova
			sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf`)
		m.write("/etc/hosts", "127.0.0.1 localhost\n10.0.0.10 cloud.example.com\n10.0.0.20 s3.example.org\n")
		m.write("/etc/kilonova/steady.hcl", "server {\n"+steadyLeader+"}\n")
		return m
	}
	s := &guideSite{t: t, ops: add(20, "ops")}
	for i := 1; i <= nodes; i++ {
		s.nodes = append(s.nodes, add(i, fmt.Sprint("node-", i)))
		s.startBMC(i)
	}
	return s
}

// run answers the question of init and join with yes.
func (m *guideMachine) run(script string) string {
	m.t.Helper()
	out, err := m.try(m.profile + "exec <<<y\n" + script)
	require.NoError(m.t, err, "on %s: %s\n%s", m.name, script, out)
	return out
}

// await repeats a script until it succeeds with output that matches a pattern, and returns that output.
func (m *guideMachine) await(script, pattern string) string {
	m.t.Helper()
	return m.awaitMatch(m.profile+script, pattern)
}

// retrying runs scripts that only read until their output matches a pattern.
type retrying struct {
	on      *guideMachine
	pattern string
}

func (r retrying) run(script string) string { return r.on.await(script, r.pattern) }

func (m *guideMachine) until(pattern string) scriptRunner { return retrying{m, pattern} }

func (m *guideMachine) write(path, text string) {
	m.t.Helper()
	m.run(fmt.Sprintf("install -D -m 644 /dev/stdin %s <<'END'\n%sEND", path, text))
}

// writeBlock writes a block to the file that the comment in its first line names.
func (m *guideMachine) writeBlock(block string) { m.write(strings.Fields(block)[1], block) }

// cutPower ends the machine's services and their children. The link goes first, so that no peer sees a connection end.
func (m *guideMachine) cutPower() {
	m.run(`ip link set eth0 down
		for pid in $(cat /run/*.pid); do kill -KILL $pid $(pgrep -P $pid) || true; done
		rm -f /run/*.pid
		ip address flush to 10.0.0.10`)
}

func (m *guideMachine) powerOn() { m.run("ip link set eth0 up; systemctl start kilonova") }

// addBlankImage stands in for the download of Debian.
func (m *guideMachine) addBlankImage() {
	m.run("head -c 4096 /dev/zero | kilonova image create -disk-format raw debian-13 -")
}

const guideBMC = `name "bmc"
set_working_mc 0x20
startlan 1
addr 10.0.9.%d 623
priv_limit admin
allowed_auths_operator md5
guid 000102030405060708090a0b0c0d0e0f
endlan
chassis_control "sh chassis"
user 2 true "fencer" "BMC_PASSWORD" operator 10 md5
`

// startBMC starts the simulator of a node. It reports the power as on until a server switches it off.
func (s *guideSite) startBMC(number int) {
	dir := fmt.Sprint("/run/bmc/node-", number)
	s.ops.write(dir+"/lan.conf", fmt.Sprintf(guideBMC, number))
	s.ops.write(dir+"/commands", "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 1 0x9f 1 1\nmc_enable 0x20\n")
	s.ops.write(dir+"/chassis", "if [ $1 = set ]; then echo $3 >power; else echo power:$(cat power); fi\n")
	s.ops.write(dir+"/power", "1\n")
	s.ops.run(fmt.Sprintf(`cd %s
		ip address add 10.0.9.%d/32 dev lo
		daemon bmc-node-%[2]d ipmi_sim -n -c lan.conf -f commands -s .`, dir, number))
}

// switchedOff returns the names of the nodes whose BMC got the command to cut the power.
func (s *guideSite) switchedOff() string {
	return s.ops.run("cd /run/bmc; grep -lx 0 */power | cut -d/ -f1")
}

// fenceAll repeats the fence block in a page's settings for each node, as the page tells its reader to.
func (s *guideSite) fenceAll(settings string) string {
	return regexp.MustCompile(`(?s)fence "node-1" \{.*?\}\n`).ReplaceAllStringFunc(settings, func(block string) string {
		var all strings.Builder
		for i, m := range s.nodes {
			own := strings.NewReplacer("node-1", m.name, "10.0.9.1", fmt.Sprint("10.0.9.", i+1))
			all.WriteString(own.Replace(block))
		}
		return all.String()
	})
}

// awaitInstance waits until an instance is active and idle on a node other than lost, and returns that node.
func (s *guideSite) awaitInstance(name string, lost *guideMachine) *guideMachine {
	s.t.Helper()
	nodes := map[string]*guideMachine{}
	var wanted []string
	for _, m := range s.nodes {
		if m != lost {
			nodes[m.name] = m
			wanted = append(wanted, m.name)
		}
	}
	out := s.ops.await("kilonova instance status -t '{{.status}} {{.host}}{{with .operation}} busy{{end}}' "+name,
		"^ACTIVE ("+strings.Join(wanted, "|")+")$")
	return nodes[strings.Fields(out)[1]]
}

// awaitHosts waits until each node takes instances and volumes.
func (s *guideSite) awaitHosts(admin *guideMachine) {
	s.t.Helper()
	for _, m := range s.nodes {
		admin.await("kilonova host status -t '{{.schedulable}}' "+m.name, "^true$")
		admin.await("kilonova volume stores", m.name+`.* up\b`)
	}
}
