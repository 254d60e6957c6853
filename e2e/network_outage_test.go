//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// pings is a ping that runs in a guest.
type pings struct {
	from *shell
	file string
}

func (c *shell) startPings(to string) *pings {
	p := &pings{c, "/tmp/ping-" + to}
	c.run("ping -c 1 -W 2 " + to)
	c.run(fmt.Sprintf("[ -e %[1]s ] || { setsid ping -i 0.1 %[2]s >%[1]s 2>&1 </dev/null & }", p.file, to))
	return p
}

var pingAnswer = regexp.MustCompile(`seq=(\d+) `)

// requireNoLoss waits for further answers, and checks that none of the earlier ones is missing.
func (p *pings) requireNoLoss(t *testing.T, when string) {
	t.Helper()
	answers := func() map[string]bool {
		numbers := map[string]bool{}
		for _, m := range pingAnswer.FindAllStringSubmatch(p.from.run("cat "+p.file), -1) {
			numbers[m[1]] = true
		}
		return numbers
	}
	wanted := len(answers()) + 5
	eventually(t, time.Minute, "all answers "+when, func() error {
		got := answers()
		for i := range wanted {
			if !got[strconv.Itoa(i)] {
				return fmt.Errorf("%s has %d answers, but not number %d", p.file, len(got), i)
			}
		}
		return nil
	})
}

// longestGap returns the highest number of successive pings that got no answer.
func (p *pings) longestGap() (gap int) {
	last := -1
	for _, m := range pingAnswer.FindAllStringSubmatch(p.from.run("cat "+p.file), -1) {
		n, _ := strconv.Atoi(m[1])
		gap, last = max(gap, n-last-1), max(last, n)
	}
	return gap
}

// checkOutages kills the server and the agents while a guest with a floating IP pings a guest on the
// other host, and the outside. No packet may be lost.
func (f *site) checkOutages(t *testing.T, from *shell, peer string) {
	all := []*pings{from.startPings(peer), from.startPings(f.wire.outside())}
	for _, step := range []struct {
		when string
		do   func()
	}{
		{"without a server", f.servers[0].kill},
		{"without any agent", func() { f.clients[0].kill(); f.clients[1].kill() }},
		{"after agents started without a server", func() {
			f.clients[0].start()
			f.clients[1].start()
			from.run("ping -c 1 -W 2 red-2") // the name service is back
		}},
		{"after the server is back", func() {
			f.servers[0].start()
			for _, a := range f.clients {
				a.waitLog("host registered")
			}
		}},
	} {
		step.do()
		for _, p := range all {
			p.requireNoLoss(t, step.when)
		}
	}
	from.run("killall ping; true")
}

// checkGatewayFailover kills only the agent of a router's gateway host. The other host must take the
// gateway over, and the kernel of the first must give it up.
func (f *site) checkGatewayFailover(t *testing.T, s *stock, router string) {
	id := strings.TrimSpace(s.run("router", "show", router, "-f", "value", "-c", "id"))
	port := strings.Fields(s.run("port", "list", "--device-id", id, "--device-owner", "network:router_gateway",
		"-f", "value", "-c", "ID", "-c", "MAC Address"))
	require.Len(t, port, 2)
	device, mac := "kng"+port[0][:11], port[1]
	hasGateway := func(a *agent) bool { return strings.Contains(f.wire.ip("-n", a.space, "link"), device) }
	nft := func(a *agent, command string) string { return f.wire.ip("netns", "exec", a.space, "nft", command) }
	isFenced := func(a *agent) bool { return strings.Contains(nft(a, "list set bridge kilonova-fence fenced"), mac) }
	wait := func(what string, done func() bool) {
		eventually(t, 2*time.Minute, what, func() error {
			if !done() {
				return errors.New("not yet")
			}
			return nil
		})
	}
	old, next := f.clients[0], f.clients[1]
	wait("one host has the gateway", func() bool { return hasGateway(old) != hasGateway(next) })
	if hasGateway(next) {
		old, next = next, old
	}
	old.kill()
	wait("the gateway has moved and the old one is fenced", func() bool { return hasGateway(next) && isFenced(old) })
	old.start()
	wait("the old gateway is removed", func() bool { return !hasGateway(old) })
	f.waitHosts(len(f.clients))

	// The rightful host lifts a fence, such as one from a forged announcement.
	nft(next, "add element bridge kilonova-fence fenced { "+mac+" timeout 10m }")
	wait("the fence is lifted", func() bool { return !isFenced(next) })
}

// waitLog waits until the current process of an agent has logged a text.
func (a *agent) waitLog(text string) {
	a.t.Helper()
	eventually(a.t, 2*time.Minute, a.name+" logs "+text, func() error {
		if log := a.out.String(); !strings.Contains(log, text) {
			return fmt.Errorf("the log ends with %q", tail(log, 5))
		}
		return nil
	})
}
