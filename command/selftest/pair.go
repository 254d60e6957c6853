package selftest

import (
	"context"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/api"
)

// The names of the steps.
const (
	stepBoot          = "boot"
	stepConsole       = "console log"
	stepMetadata      = "metadata"
	stepPacket        = "full-size packet"
	stepSecurityGroup = "security group"
	stepFloatingIP    = "floating IP"
	stepVolume        = "volume"
	stepSnapshot      = "snapshot"
	stepCold          = "cold migration"
	stepLive          = "live migration"
)

// step is one proof. run returns what it has seen.
type step struct {
	name    string
	run     func(*guest, context.Context) (string, error)
	methods []string // that the driver must declare
	// cause and cure are for errors that bring none. A failed check that blocks one of abilities replaces them.
	cause, cure string
	abilities   []string
}

const (
	checkHost    = "run `kilonova host check` on HOST, and read the log of its agent"
	networkCause = "the Network API or the host's network agent has refused a change"
)

var steps = []step{
	{name: stepBoot, run: (*guest).boot, abilities: []string{"instances", "networks"},
		cause: "the host lacks room, or cannot start this image",
		cure:  "see `kilonova host status HOST`, and the log of its agent"},
	{name: stepConsole, run: (*guest).checkConsole, cause: "the servers cannot reach the host", cure: checkHost},
	{name: stepMetadata, run: (*guest).checkMetadata, cause: networkCause, cure: checkHost},
	{name: stepPacket, run: (*guest).checkPacket, cause: networkCause, cure: checkHost},
	{name: stepSecurityGroup, run: (*guest).checkSecurityGroup, cause: networkCause, cure: checkHost},
	{name: stepFloatingIP, run: (*guest).checkFloatingIP, cause: networkCause, cure: checkHost},
	{name: stepVolume, run: (*guest).checkVolume, methods: []string{"AttachVolume", "DetachVolume"},
		abilities: []string{"volumes"}, cause: "no store has room, the host cannot reach it, or the driver fails",
		cure: "see `kilonova volume stores`; " + checkHost},
	{name: stepSnapshot, run: (*guest).checkSnapshot, methods: []string{"Snapshot"},
		cause: "the host or the store of images lacks room for a copy of the disk", cure: checkHost},
	{name: stepCold, run: (*guest).migrateCold, methods: []string{"ExportDisks", "ImportDisks"},
		cause: "the other host lacks room, the agents cannot reach each other, or a driver fails",
		cure:  "run `kilonova host check` on both hosts, and read the logs of their agents"},
	{name: stepLive, run: (*guest).migrateLive, methods: []string{"LiveMigrate"},
		cause: "the hypervisors cannot reach each other, or the processors differ",
		cure:  "follow \"Live migration\" in the manual, and run `kilonova host check` on both hosts"},
}

// pair is two guests, and the resources that they share.
type pair struct {
	*Test
	name   string // of its resources
	guests [2]*guest

	flavorID string
	network  network
	external network // of the floating IPs
	// noNetwork and noFloatingIP say why the guests have none, as a skip or an error.
	noNetwork, noFloatingIP error
}

// guest is the instance that tests a host.
type guest struct {
	*pair
	peer *guest
	home *api.Host
	// witness says that home is not under test. The guest only boots, and answers its peer.
	witness bool
	// status has that of each finished step. It changes only between steps, so the peer may read it.
	status map[string]string

	id string
	// largestPacket is the size of the largest one that its peer has answered.
	largestPacket int
	port          port
	groupID       string
	floatingIP    floatingIP
}

func newPair(a, b *guest) *pair {
	p := &pair{guests: [2]*guest{a, b}}
	a.peer, b.peer = b, a
	for _, g := range p.guests {
		g.pair, g.status = p, map[string]string{}
	}
	return p
}

func (p *pair) run(ctx context.Context) {
	preparing, cancel := context.WithTimeout(ctx, p.Timeout)
	defer cancel()
	if err := p.prepare(preparing); err != nil {
		for _, g := range p.guests {
			if !g.witness && ctx.Err() == nil {
				p.report(NewResult(g.home.Name, stepBoot, 0, "", g.explain(ctx, steps[0], err, preparing.Err() != nil)))
			}
		}
		return
	}
	for _, s := range steps {
		var statuses [2]string
		var running sync.WaitGroup
		for i, g := range p.guests {
			running.Go(func() { statuses[i] = g.runStep(ctx, s) })
		}
		running.Wait()
		for i, g := range p.guests {
			g.status[s.name] = statuses[i]
		}
	}
}

// runStep reports the result of a step, and returns its status.
func (g *guest) runStep(ctx context.Context, s step) string {
	if ctx.Err() != nil || (g.witness && !g.witnesses(s)) {
		return Skipped
	}
	limited, cancel := context.WithTimeout(ctx, g.Timeout)
	defer cancel()
	began := time.Now()
	text, err := "", g.whyNot(s)
	if err == nil {
		text, err = s.run(g, limited)
	}
	result := NewResult(g.home.Name, s.name, time.Since(began), text, g.explain(ctx, s, err, limited.Err() != nil))
	if g.witness {
		result.Text = "the peer for " + g.peer.home.Name + ": " + result.Text
	}
	if ctx.Err() == nil && (!g.witness || result.Status == Failed) {
		g.report(result)
	}
	return result.Status
}

// witnesses reports whether a witness takes part in a step.
func (g *guest) witnesses(s step) bool {
	return (s.name == stepBoot || s.name == stepConsole) && g.whyNoProbe() == nil && g.noNetwork == nil
}

func (g *guest) whyNot(s step) error {
	for _, method := range s.methods {
		if lacks(g.home, method) {
			return skip("the driver " + g.home.Driver + " does not declare " + method)
		}
	}
	if s.name != stepBoot && !g.passed(stepBoot) {
		return skip("the instance has not booted")
	}
	return nil
}

func (g *guest) passed(step string) bool { return g.status[step] == Passed }

// whyAlone returns a skip if the pair has only one host.
func (g *guest) whyAlone() error {
	if g.home.Name == g.peer.home.Name {
		return skip("no other host of this kind takes instances")
	}
	return nil
}
