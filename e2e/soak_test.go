//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/released"
)

var soakTime = flag.Duration("soak", 0, "how long TestSoak begins new rounds, to find leaks; 0 runs three rounds")

// soakPatience limits each wait. The guests are emulated, and share two processors with five agents.
const soakPatience = 10 * time.Minute

// soak is a cluster of three servers and two hosts. After the upgrade, the first server and the first host are
// never killed, so that their leaks add up.
type soak struct {
	*volumeSite
	target  string // directory of the backups
	round   int    // from 1
	ledgers []*ledger
	disks   *diskLedger
	visitor *visitor
	backups []string // ids, the oldest first
}

// TestSoak upgrades the last release under load, and then uses everything together, with faults.
func TestSoak(t *testing.T) {
	s := newSoak(t, filepath.Join(buildCommit(t, released.Latest()), "kilonova"))
	s.step("the upgrade", s.upgrade)
	s.step("a balancer for the job", s.addBalancer)
	var samples []sample
	for began := time.Now(); s.round < 3 || time.Since(began) < *soakTime; {
		s.round++
		s.step("a deployment and a backup, with a killed leader", s.deployAndBackUp)
		s.step("a drain, with a leader that is cut off", func() { s.drain(s.clients[0], s.cutLeader) })
		s.step("a power cut of the host with all guests", s.powerCycle)
		s.step("a restore and deletions, with a killed client", s.restoreAndDelete)
		s.step("a drain, with a killed server", func() { s.drain(s.clients[1], s.servers[2].restart) })
		s.step("a host that is cut off", func() { s.cutHost(s.clients[s.round%2]) })
		samples = append(samples, s.measure())
		t.Logf("after round %d: %v", s.round, samples[s.round-1])
	}
	s.deleteAll()
	// The server's history of events grows for about 17 minutes, which three rounds cannot tell from a leak.
	if *soakTime > 0 {
		require.NoError(t, levelsOff(samples))
	}
}

// TestSoakOfFakeHosts looks for leaked goroutines and descriptors. Fake hosts are quick, so it can run many rounds, in
// which a small leak adds up.
func TestSoakOfFakeHosts(t *testing.T) {
	const rounds = 60
	f, flavor := newFenceFleet(t, time.Minute, "")
	f.token = f.cloud.provider.Token() // a login for each command would take most of the time
	kept, killed := f.clients[0], f.clients[1]
	f.cli("flavor", "create", "-vcpus", "1", "-memory", "128", "-disk", "1", "with-disk")
	job := writeJob(t, `count = 2
		flavor = "with-disk"
		image  = "test"
		update { min_healthy_time = "0s" }`)
	var samples []sample
	stacks := map[string]string{}
	for range rounds {
		id := f.runOn(kept, flavor, "stop")
		f.cli("job", "run", job)
		killed.restart()
		f.awaitCLI("true", "{{.schedulable}}", "host", "status", killed.name)
		f.cli("instance", "stop", id)
		f.cli("instance", "start", id)
		f.cli("instance", "console", id)
		f.cli("instance", "migrate", "-live", id)
		f.cli("instance", "delete", id)
		f.line("job stop -purge shop")
		samples = append(samples, f.countHandles(func(name string, text []byte) { stacks[name] = string(text) }))
	}
	require.NoError(t, levelsOff(samples), "the last stacks: %v", stacks)
}

// soakServer has lines for the server block. With the defaults, the log would grow for longer than the test runs.
const soakServer = steadyLeader + `lease_ttl = "20s"
heartbeat_interval      = "1s"
token_ttl               = "24h"
raft_snapshot_threshold = 500
raft_snapshot_interval  = "10s"
raft_trailing_logs      = 500
s3 {
	enabled     = true
	reserve_mib = 1
}
`

// newSoakSite joins its agents with tokens, so that they use TLS. All but the first server can be cut off.
func newSoakSite(t *testing.T, release string) *site {
	const server = "tls {\n auto = true\n http = false\n}\nserver {\n enabled = true\n" + soakServer + "}\n"
	f := newSite(t, 1, 0, func(f *site) {
		f.servers[0].bin = release
		f.servers[0].configure(server)
	})
	join := func(a *agent, flags string) *agent {
		a.bin = release
		a.configure(fmt.Sprintf("join_token = %q", f.line("join-token create -t {{.token}} "+flags)))
		a.start()
		return a
	}
	for i := 1; i <= 2; i++ {
		a := f.config(fmt.Sprint("server-", i+1), fmt.Sprint(f.net, ".", 10+i), server)
		a.space = f.wire.addHost(10 + i)
		f.servers = append(f.servers, join(a, "-server"))
		f.awaitHealth(a)
		f.clients = append(f.clients, join(f.newHost(i), ""))
	}
	f.waitHosts(len(f.clients))
	return f
}

func newSoak(t *testing.T, release string) *soak {
	s := &soak{volumeSite: volumeSiteOf(newSoakSite(t, release)), target: t.TempDir()}
	require.NoError(t, os.RemoveAll(soakResults))
	t.Cleanup(s.saveLogs)
	// With a login for each command, a server's cache of tokens would grow for eight hours until it is full.
	s.token = s.cloud.provider.Token()
	s.ledgers = []*ledger{s.startObjectLedger(), s.startKeypairLedger()}
	s.boot("--image guest")
	s.disks = s.startDiskLedger()
	s.cli("job", "run", s.jobFile(0, ""))
	return s
}

// saveLogs keeps the output of each agent since its last start.
func (s *soak) saveLogs() {
	for _, a := range slices.Concat(s.servers, s.clients) {
		s.save(a.name+".log", []byte(a.out.String()))
	}
}

// step does some work. The cluster must then recover by itself, and have lost nothing.
func (s *soak) step(what string, work func()) {
	s.t.Helper()
	began := time.Now()
	work()
	s.settle()
	s.disks.audit()
	for _, l := range s.ledgers {
		l.audit()
	}
	s.operate(s.servers[0], "operator raft check")
	s.t.Logf("%s: %v", what, time.Since(began).Round(time.Second))
}

// settle waits until the first server leads, nothing is wrong, and each instance has exactly one guest.
func (s *soak) settle() {
	s.t.Helper()
	s.moveLeader(s.servers[:1])
	eventually(s.t, soakPatience, "all is well", func() error {
		s.dropDisksOfJobs()
		if problems, err := s.tryCLI("status"); err != nil {
			return fmt.Errorf("%w\n%s", err, problems)
		}
		return nil
	})
	s.awaitSlots("all are available", allSlots(2, "available"))
	eventually(s.t, soakPatience, "each instance has one guest", func() error {
		s.dropDisksOfJobs()
		var guests []string
		for _, a := range s.clients {
			guests = append(guests, strings.Fields(must(a.virt.virsh("list", "--all", "--uuid")))...)
		}
		ids := s.ids("instance")
		if !slices.Equal(slices.Sorted(slices.Values(guests)), slices.Sorted(slices.Values(ids))) {
			return fmt.Errorf("the instances are %v, and the guests %v", ids, guests)
		}
		return nil
	})
}

// dropDisksOfJobs does what the owner of a job without data does after a repair. A step that fails is repeated by the
// next call.
func (s *soak) dropDisksOfJobs() {
	kept, _ := s.tryCLI("kept-disk", "list", "-t", "{{range .}}{{if .job}}{{.id}} {{end}}{{end}}")
	for id := range strings.FieldsSeq(kept) {
		_, _ = s.tryCLI("kept-disk", "delete", id)
	}
	lost, _ := s.tryCLI("disk-loss", "list", "-t", "{{range .}}{{if .job}}{{.instance_id}} {{end}}{{end}}")
	for id := range strings.FieldsSeq(lost) {
		_, _ = s.tryCLI("disk-loss", "acknowledge", id)
	}
}

func (s *soak) ids(kind string) []string {
	return strings.Fields(s.cli(kind, "list", "-t", "{{range .}}{{.id}} {{end}}"))
}

// advance waits until each kind of load has made progress.
func (s *soak) advance() {
	s.t.Helper()
	for _, l := range s.ledgers {
		l.advance()
	}
	s.disks.advance()
}

func (s *soak) upgrade() {
	slots := s.requireVersion("shop", 2, 1)
	settings := drillSettings(s.t, fmt.Sprintf("dir = %q", s.target))
	for _, a := range slices.Concat(s.servers, s.clients) {
		s.advance()
		a.stop()
		a.bin = ""
		if a.virt == nil {
			a.configure("server {\n" + settings + "}\n")
		}
		a.start()
		if a.virt == nil {
			s.awaitHealth(a)
		}
		s.waitHosts(len(s.clients))
	}
	s.awaitCurrentFormat()
	for i, slot := range s.requireVersion("shop", 2, 1) {
		require.Equal(s.t, slots[i].InstanceID, slot.InstanceID, "the upgrade has replaced an instance")
	}
}

// deleteAll wants that nothing stays on the hosts, on the servers' disks, or in the target of the backups.
func (s *soak) deleteAll() {
	for _, l := range s.ledgers {
		l.finish()
	}
	s.t.Logf("%d synced blocks on each volume", s.disks.synced)
	s.line("job stop -purge shop")
	s.line("instance delete " + residentName)
	s.line("volume delete " + strings.Join(s.ids("volume"), " "))
	s.line("backup delete " + strings.Join(s.backups, " "))
	s.requireNothingLeft()
	objectFleet{fleet: s.fleet}.awaitFiles(0, s.servers...)
	require.Empty(s.t, must(filepath.Glob(filepath.Join(s.target, "instances", "*", "chunks", "*", "*"))))
	require.Empty(s.t, s.claims(s.cloud))
}
