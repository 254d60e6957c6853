package selftest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// hosts have the first letter of their name as the driver. Those with m are bare metal.
func hosts(names string) (all []api.Host) {
	for name := range strings.FieldsSeq(names) {
		h := api.Host{Name: name, Driver: name[:1], Schedulable: !strings.HasSuffix(name, "down"), Status: "up",
			DriverHealthy: true}
		if h.Driver == "m" {
			h.Traits = []string{bareMetalTrait}
		}
		all = append(all, h)
	}
	return all
}

func TestEachChosenHostIsTestedOnce(t *testing.T) {
	t.Parallel()
	for chosen, want := range map[string]string{
		"a2 a1":    "a1+a2",
		"a4 a2 a3": "a2+a3 a4+(a2)",
		"a3":       "a3+(a1)",
		"b1 a1":    "a1+(a2) b1+(b1)",
		"m1 m2":    "m1+(m1) m2+(m2)",
	} {
		var got []string
		for _, p := range makePairs(hosts(chosen), hosts("adown a1 a2 a3 a4 b1 bdown m1 m2")) {
			format := map[bool]string{false: "%s+%s", true: "%s+(%s)"}[p.guests[1].witness]
			got = append(got, fmt.Sprintf(format, p.guests[0].home.Name, p.guests[1].home.Name))
		}
		require.Equal(t, want, strings.Join(got, " "))
	}
}

func TestFactsAreThoseOfTheLastWholeLine(t *testing.T) {
	t.Parallel()
	require.Nil(t, lastFacts("login: "))
	require.Equal(t, facts{"round": 2, "packet": 1450}, lastFacts("KILONOVA-SELFTEST round=1 end\r\n"+
		"login: KILONOVA-SELFTEST round=2 packet=1450 end\r\nKILONOVA-SELFTEST round=3 pac[ 9.1] vdb\nket=1 end\n"+
		"KILONOVA-SELFTEST round=4 packet=14"))
}

func TestReportHasNoSecrets(t *testing.T) {
	t.Parallel()
	const address = "https://anna:secret@example.org/"
	host := Describe(&api.Host{HypervisorType: "KVM", HypervisorVersion: 10_000_002,
		FailedChecks: []api.FailedCheck{{Text: address}},
		Attributes:   map[string]string{"driver.libvirt.version": "11.3.0", "token": "secret"}})
	require.Equal(t, "KVM", host.Accelerator)
	require.Equal(t, map[string]string{"agent": "", "hypervisor": "KVM 10.0.2", "libvirt": "11.3.0"}, host.Versions)
	require.NotContains(t, fmt.Sprint(host, NewResult("", "", 0, "", &failure{address, address, address})), "secret")
}

type notFound struct{}

func (notFound) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	http.NotFound(w, r)
	response := w.Result()
	response.Request = r
	return response, nil
}

// scriptedGuest has booted, in a cloud that accepts every change of networks. Each read of the console log is a round.
func scriptedGuest(t *testing.T, log func(round int) (string, error)) *guest {
	native, err := api.New(api.Config{Address: "http://cloud.invalid", HTTP: &http.Client{Transport: notFound{}}})
	require.NoError(t, err)
	p := makePairs(hosts("a1 a2"), nil)[0]
	p.Test = &Test{Native: native, Timeout: time.Hour}
	p.network = network{MTU: 1450, Type: "vxlan", PortSecurity: true, subnets: []subnet{{DHCP: true}}}
	round := 0
	p.Compute = func(_ context.Context, method, _ string, _, answer any) error {
		if method == http.MethodGet {
			return json.Unmarshal([]byte(`{"server": {"status": "ACTIVE"}}`), answer)
		}
		round++
		output, err := log(round)
		return errors.Join(err, json.Unmarshal(fmt.Appendf(nil, `{"output": %q}`, output), answer))
	}
	p.Network = func(_ context.Context, _, _ string, _, answer any) error {
		return json.Unmarshal([]byte(`{"security_group_rule": {}}`), &answer)
	}
	for _, g := range p.guests {
		g.status = map[string]string{stepBoot: Passed, stepConsole: Passed}
	}
	return p.guests[0]
}

func runNamed(t *testing.T, g *guest, name string) (line string) {
	g.Report = func(r Result) { line = r.Status + ": " + r.Text + "; " + r.Cause }
	for _, s := range steps {
		if s.name == name {
			g.runStep(t.Context(), s)
		}
	}
	return line
}

func TestStepsFailWithTheirCause(t *testing.T) {
	t.Parallel()
	const line = "KILONOVA-SELFTEST boot=1 round=N "
	for _, c := range []struct{ step, log, want string }{
		{stepConsole, "", "does not boot"},
		{stepConsole, "login:", "no cloud-init"},
		{stepConsole, line + "lacks_tools=1 end", "lacks ping"},
		{stepMetadata, line + "metadata=0 metadata_failures=N end", "cannot read its name"},
		{stepPacket, "KILONOVA-SELFTEST boot=1 round=1 packet=1450 end", "the guest hangs"},
		{stepSecurityGroup, line + "packet=1450 open=1 end", "a1 does not filter"},
		{stepSecurityGroup, line + "packet=1450 open=0 end", "does not open its port"},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := scriptedGuest(t, func(round int) (string, error) {
				return strings.ReplaceAll(c.log, "=N", fmt.Sprint("=", round)), nil
			})
			require.Regexp(t, "^failed: .*"+c.want, runNamed(t, g, c.step))
		})
	}
}

func TestStepsEndWhenTheGuestHasDied(t *testing.T) {
	t.Parallel()
	for _, step := range []string{stepConsole, stepMetadata} {
		synctest.Test(t, func(t *testing.T) {
			g := scriptedGuest(t, nil)
			g.Compute = func(_ context.Context, _, _ string, _, answer any) error {
				return json.Unmarshal([]byte(`{"output": "Booting", "server": {"status": "SHUTOFF"}}`), answer)
			}
			began := time.Now()
			require.Regexp(t, "^failed: the instance is SHUTOFF .*has crashed", runNamed(t, g, step))
			require.Less(t, time.Since(began), g.Timeout)
		})
	}
}

func TestStepsThatADriverLacksAreSkipped(t *testing.T) {
	t.Parallel()
	g := scriptedGuest(t, func(int) (string, error) {
		return "", gophercloud.ErrUnexpectedResponseCode{Actual: http.StatusNotImplemented}
	})
	g.home.DriverMethods = []string{"ExportDisks"}
	require.Contains(t, runNamed(t, g, stepConsole), "skipped")
	for step, method := range map[string]string{stepVolume: "AttachVolume", stepSnapshot: "Snapshot",
		stepCold: "ImportDisks", stepLive: "LiveMigrate"} {
		require.Contains(t, runNamed(t, g, step), "skipped: the driver a does not declare "+method)
	}
}

func TestAMigrationMustLoseNothing(t *testing.T) {
	t.Parallel()
	g := scriptedGuest(t, nil)
	for _, s := range steps {
		g.status[s.name], g.peer.status[s.name] = Passed, Skipped // a witness
	}
	whole := func() facts { return facts{"boot": 2, "volume": 1, "packet": 1450, "floating": 1, "gateway": 1} }
	require.Empty(t, g.loss(true, whole(), whole()))
	require.Contains(t, g.loss(false, whole(), whole()), "files")
	for fact, want := range map[string]string{"boot": "restarted", "volume": "volume", "packet": "peer",
		"floating": "floating IP", "gateway": "floating IP"} {
		after := whole()
		after[fact] = 0
		require.Contains(t, g.loss(true, whole(), after), want)
	}
}

func TestAStepOutlastsAShortOutage(t *testing.T) {
	t.Parallel()
	for seconds, want := range map[int]string{20: "^passed", 1000: "^failed.*no leader"} {
		synctest.Test(t, func(t *testing.T) {
			g := scriptedGuest(t, func(round int) (string, error) {
				if round < seconds {
					return "", gophercloud.ErrUnexpectedResponseCode{Actual: http.StatusServiceUnavailable}
				}
				return "KILONOVA-SELFTEST round=1 end", nil
			})
			require.Regexp(t, want, runNamed(t, g, stepConsole))
		})
	}
}
