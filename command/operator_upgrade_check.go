package command

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

func init() {
	registerParent(groupNone, "operator upgrade", "Prepare an upgrade", "Checks the cluster before an upgrade.")
	register(func() *definition {
		return &definition{
			name: "operator upgrade check", usage: "[options]", synopsis: "Check whether the cluster can be upgraded",
			agent: true, output: true, run: checkUpgrade,
			prose: "Checks the health, versions and log formats of servers and hosts, and looks for running " +
				"operations. Run it with the program that you want to install. It changes nothing. The exit code " +
				"is 0 if all checks pass, 3 if there are only warnings, and 1 after a failure. For administrators.",
		}
	})
}

// Results of an upgradeCheck.
const (
	checkOK      = "ok"
	checkWarning = "warning"
	checkFailure = "failure"
)

type upgradeCheck struct {
	Name    string `json:"name"`
	Result  string `json:"result"`
	Details string `json:"details"`
}

// upgradeFacts is what the checks know of a cluster.
type upgradeFacts struct {
	format     uint32
	peers      []api.Peer
	members    []api.Member
	hosts      []api.Host
	operations []api.Operation
}

func checkUpgrade(ctx context.Context, s *session, _ []string) error {
	client, err := s.native(ctx)
	if err != nil {
		return err
	}
	var f upgradeFacts
	if f.format, err = client.LogFormat(ctx); err != nil {
		return err
	}
	if f.peers, err = client.Peers(ctx); err != nil {
		return err
	}
	if f.members, err = client.Members(ctx); err != nil {
		return err
	}
	if f.hosts, err = client.Hosts(ctx); err != nil {
		return err
	}
	if f.operations, err = client.Operations(ctx, api.OperationFilter{Active: true, AllProjects: true}); err != nil {
		return err
	}
	checks, code := slices.Concat(f.serverChecks(), f.hostChecks()), ExitDone
	rows := [][]string{{"Check", "Result", "Details"}}
	for _, c := range checks {
		rows = append(rows, []string{c.Name, c.Result, c.Details})
		if c.Result == checkFailure {
			code = ExitFailed
		} else if c.Result == checkWarning && code == ExitDone {
			code = ExitWaiting
		}
	}
	if err := s.print(checks, func(w io.Writer) { table(w, rows) }); err != nil || code == ExitDone {
		return err
	}
	return exitError(code)
}

// checked returns a check that has the result and the advice if there are findings, and else is ok.
func checked(name, fine, result, advice string, findings []string) upgradeCheck {
	const shown = 5
	if len(findings) == 0 {
		return upgradeCheck{name, checkOK, fine}
	}
	if len(findings) > shown {
		findings = append(findings[:shown:shown], fmt.Sprintf("and %d more", len(findings)-shown))
	}
	return upgradeCheck{name, result, strings.Join(findings, ", ") + ": " + advice}
}

// when returns one finding, or none.
func when(found bool, format string, args ...any) []string {
	if !found {
		return nil
	}
	return []string{fmt.Sprintf(format, args...)}
}

// tooOld returns what the servers of this program would refuse. A host that is down can be upgraded
// before it returns.
func (f *upgradeFacts) tooOld() []string {
	const previous = uint32(fsm.FormatPrevious)
	found := when(f.format < previous, "the servers use log format %d", f.format)
	for i := range f.hosts {
		h := &f.hosts[i]
		found = append(found, when(h.Format < previous && h.Status != "down", "host %s", h.Name)...)
	}
	return found
}

func (f *upgradeFacts) serverChecks() []upgradeCheck {
	var unhealthy, ahead, copying []string
	voters := 0
	for _, p := range f.peers {
		name := pick(p.Name == "", p.ID, p.Name)
		unhealthy = append(unhealthy, when(p.Health != "ok", "%s (%s)", name, p.Health)...)
		ahead = append(ahead, when(p.Format > f.format, "%s knows format %d", name, p.Format)...)
		copying = append(copying, when(p.Images != "" && p.Images != "complete", "%s is %s", name, p.Images)...)
		if p.Voter {
			voters++
		}
	}
	own := uint32(fsm.FormatCurrent)
	formats := fmt.Sprintf("the cluster uses %d, and this program knows %d", f.format, own)
	return []upgradeCheck{
		checked("release", "none is before "+fsm.PreviousRelease, checkFailure,
			"install "+fsm.PreviousRelease+" first", f.tooOld()),
		checked("log format", formats+pick(own > f.format, "; read the steps for each newer format", ""),
			checkFailure, "it cannot run here", when(own < f.format, "%s", formats)),
		checked("server health", "all are healthy", checkFailure, "repair or remove them first", unhealthy),
		checked("quorum", fmt.Sprint(voters, " voters"), checkWarning, "the APIs fail while a server restarts",
			when(voters < 3, "fewer than 3 voters (%d)", voters)),
		checked("server formats", "none knows a newer format", checkWarning, "an upgrade is under way", ahead),
		checked("image copies", "complete", checkWarning, "wait, or a restart may make images unavailable", copying),
	}
}

func (f *upgradeFacts) hostChecks() []upgradeCheck {
	var unhealthy, behind, versions, running []string
	for i := range f.hosts {
		h := &f.hosts[i]
		unhealthy = append(unhealthy, when(h.Status != "up" || !h.DriverHealthy || len(h.FailedChecks) > 0, "%s",
			h.Name)...)
		behind = append(behind, when(h.Format < f.format, "%s", h.Name)...)
		versions = append(versions, h.AgentVersion)
	}
	for _, m := range f.members {
		if m.Status == "alive" {
			versions = append(versions, m.Tags["version"])
		}
	}
	slices.Sort(versions)
	versions = slices.DeleteFunc(slices.Compact(versions), func(v string) bool { return v == "" })
	same := strings.Join(versions, "")
	if len(versions) < 2 {
		versions = nil
	}
	for _, o := range f.operations {
		running = append(running, o.Kind+" "+shortID(o.ID))
	}
	return []upgradeCheck{
		checked("host health", "all are healthy", checkWarning, "see kilonova host status", unhealthy),
		checked("host formats", "all know the cluster's format", checkWarning, "they lack its functions", behind),
		checked("versions", same, checkWarning, "the agents differ; finish the last upgrade", versions),
		checked("operations", "none is running", checkWarning, "they can fail if their host is away for too long",
			running),
	}
}
