package command

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
)

func TestUpgradeChecks(t *testing.T) {
	t.Parallel()
	const format = uint32(fsm.FormatCurrent)
	for want, change := range map[string]func(*upgradeFacts){
		"": func(*upgradeFacts) {},
		"release failure": func(f *upgradeFacts) {
			f.format, f.peers = uint32(fsm.FormatPrevious-1), slices.Repeat([]api.Peer{{Voter: true, Health: "ok"}}, 3)
		},
		"release failure, host formats warning": func(f *upgradeFacts) { f.hosts[0].Format = 0 },
		"log format failure": func(f *upgradeFacts) {
			f.format, f.hosts[0].Format = format+1, format+1
		},
		"server health failure":  func(f *upgradeFacts) { f.peers[1].Health = "unreachable" },
		"quorum warning":         func(f *upgradeFacts) { f.peers[1].Voter = false },
		"server formats warning": func(f *upgradeFacts) { f.peers[1].Format++ },
		"image copies warning":   func(f *upgradeFacts) { f.peers[1].Images = "copying" },
		"host health warning":    func(f *upgradeFacts) { f.hosts[0].Status = "down" },
		"host formats warning":   func(f *upgradeFacts) { f.hosts[0].Format-- },
		"versions warning":       func(f *upgradeFacts) { f.hosts[0].AgentVersion = "0" },
		"operations warning":     func(f *upgradeFacts) { f.operations = make([]api.Operation, 9) },
	} {
		f := upgradeFacts{format: format,
			peers:   slices.Repeat([]api.Peer{{Voter: true, Health: "ok", Format: format, Images: "complete"}}, 3),
			members: []api.Member{{Status: "alive", Tags: map[string]string{"version": "1"}}},
			hosts:   []api.Host{{Status: "up", DriverHealthy: true, Format: format, AgentVersion: "1"}}}
		change(&f)
		var got []string
		for _, c := range slices.Concat(f.serverChecks(), f.hostChecks()) {
			got = append(got, when(c.Result != checkOK, "%s %s", c.Name, c.Result)...)
		}
		require.Equal(t, want, strings.Join(got, ", "))
	}
}

func TestExitCodesOfTheUpgradeCheck(t *testing.T) {
	c := newCloud(t)
	c.login()
	r := run(t, "operator", "upgrade", "check")
	require.Equal(t, ExitFailed, r.code, r.err)
	require.Contains(t, r.out, "two (unreachable)")
	c.core.Info.Peers = []nomadlike.Peer{c.core.Info.Peers[0]}
	r = run(t, "operator", "upgrade", "check", "-json")
	require.Equal(t, ExitWaiting, r.code, r.out)
	require.Contains(t, r.out, "fewer than 3 voters (1)")
}
