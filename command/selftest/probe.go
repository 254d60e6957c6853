package selftest

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"text/template"
	"time"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

//go:embed probe.sh
var probeScript string

const (
	// probedPort is the TCP port that a guest tries on its peer.
	probedPort = 9
	// A guest has this long, and this many rounds, to see a change.
	settleTime   = 30 * time.Second
	settleRounds = 5
)

func (g *guest) userData() ([]byte, error) {
	values := object{"Name": g.instanceName(), "Peer": g.peer.port.address(), "Port": probedPort, "MTU": g.network.MTU,
		"Floating": g.floatingIP.Address, "Gateway": g.external.gatewayOf(g.floatingIP.Address), "Metadata": ""}
	if g.whyNoMetadata() == nil {
		values["Metadata"] = "http://169.254.169.254/openstack/latest/meta_data.json"
	}
	// A checkout on Windows can have CRLF.
	parsed := template.Must(template.New("").Parse(strings.ReplaceAll(probeScript, "\r", "")))
	var script bytes.Buffer
	err := parsed.Execute(&script, values)
	return script.Bytes(), err
}

// facts are the numbers that probe.sh prints for one round. 1 is yes.
type facts map[string]int

var factsLine = lazyregexp.New(`KILONOVA-SELFTEST((?: \w+=\d+)+) end`)

// lastFacts returns those of the last whole line in a console log, or nil.
func lastFacts(log string) facts {
	lines := factsLine().FindAllStringSubmatch(log, -1)
	if len(lines) == 0 {
		return nil
	}
	f := facts{}
	for field := range strings.FieldsSeq(lines[len(lines)-1][1]) {
		name, value, _ := strings.Cut(field, "=")
		f[name], _ = strconv.Atoi(value)
	}
	return f
}

// whyNoProbe returns a skip if the guest is not expected to run probe.sh.
func (g *guest) whyNoProbe() error {
	switch {
	case IsFake(g.home):
		return skip("needs a guest, and the fake driver runs none")
	case g.APIOnly:
		return skip("needs a guest, and -api-only checks none")
	case IsBareMetal(g.home):
		return skip("needs the console log, which bare metal lacks")
	}
	return nil
}

// whySilent returns a skip unless the guest has reported facts.
func (g *guest) whySilent() error {
	if err := g.whyNoProbe(); err != nil || g.passed(stepConsole) {
		return err
	}
	return skip("needs the console log of the guest on " + g.home.Name)
}

func (g *guest) consoleLog(ctx context.Context) (string, error) {
	var answer struct{ Output string }
	body := object{"os-getConsoleOutput": object{"length": 200}}
	err := g.Compute(ctx, http.MethodPost, "servers/"+g.id+"/action", body, &answer)
	return answer.Output, err
}

// checkAlive fails if the guest has ended, so that no step waits for its console until the timeout.
func (g *guest) checkAlive(ctx context.Context) error {
	status, host, err := g.locate(ctx)
	if status != "SHUTOFF" {
		return err
	}
	return &failure{text: "the instance is SHUTOFF (want ACTIVE)",
		cause: "the guest has crashed or shut down, or its hypervisor was killed",
		cure:  "read the log of the hypervisor on " + host + ", and look for a lack of memory there"}
}

// watch calls done with the guest's present facts, and then with those of each new round, until it returns true.
func (g *guest) watch(ctx context.Context, done func(facts) bool) (last facts, _ error) {
	err := poll(ctx, wait.Every(time.Second), func() (bool, error) {
		log, err := g.consoleLog(ctx)
		f := lastFacts(log)
		if f == nil || (f["boot"] == last["boot"] && f["round"] == last["round"]) {
			return false, cmp.Or(g.checkAlive(ctx), err)
		}
		last = f
		return done(f), nil
	})
	if err != nil && ctx.Err() != nil {
		err = &failure{text: fmt.Sprintf("the guest has not reported within %s", g.Timeout),
			cause: "the guest hangs, or is very slow",
			cure:  "read the log of the hypervisor on " + g.home.Name + "; give a slow host a longer -timeout"}
	}
	return last, err
}

// expect waits for a round that has begun after the call, and whose facts are good. If none comes in time, it returns
// the last facts and false.
func (g *guest) expect(ctx context.Context, good func(facts) bool) (_ facts, ok bool, _ error) {
	began := time.Now()
	rounds := -2 // the printed round, and the running one
	last, err := g.watch(ctx, func(f facts) bool {
		rounds++
		ok = rounds > 0 && good(f)
		return ok || (rounds >= settleRounds && time.Since(began) > settleTime)
	})
	return last, ok, err
}

func (g *guest) checkConsole(ctx context.Context) (string, error) {
	printed := 0
	err := poll(ctx, wait.Every(time.Second), func() (bool, error) {
		log, err := g.consoleLog(ctx)
		printed = max(printed, len(log))
		f := lastFacts(log)
		if f == nil && g.whyNoProbe() == nil {
			err = cmp.Or(g.checkAlive(ctx), err)
		}
		if f["lacks_tools"] == 1 {
			err = &failure{text: "the guest cannot run the test's script",
				cause: "the image lacks ping, cmp or timeout",
				cure:  "name a distribution's full cloud image with -image"}
		}
		return f != nil || g.whyNoProbe() != nil, err
	})
	switch {
	case g.whyNoProbe() != nil:
		return fmt.Sprintf("read %d bytes; not checked inside the guest", printed), err
	case err == nil || ctx.Err() == nil:
		return "the guest runs its user data", err
	}
	// The log itself stays out of the report: guests print passwords there.
	f := &failure{text: fmt.Sprintf("the console log is empty after %s", g.Timeout),
		cause: "the image does not boot on this host, or has no serial console",
		cure:  "name a Linux cloud image with -image, or use -api-only; give a slow host a longer -timeout"}
	if printed > 0 {
		f.text = fmt.Sprintf("the guest prints, but has not run its user data after %s", g.Timeout)
		f.cause = "the image has no cloud-init, or finds neither a config drive nor the metadata service"
	}
	return "", f
}
