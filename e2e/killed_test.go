//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/flavors"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// interruption is an operation during which a process is killed.
type interruption struct {
	kind instances.OperationKind
	// body is the body of the action. HOST, IMAGE and FLAVOR are replaced by the lane's other host,
	// the image and a larger flavor. "" builds the instance, and DELETE sends that method. attach
	// and detach are requests about the instance's second interface.
	body string
	// at is the step at which the process is killed; "" means any. With early, the operation must
	// pass other steps first. It is started before the others, while only the calls in earlySlow
	// are slow.
	at    instances.StepName
	early bool
	// vm is the expected state of the instance afterwards; "" means deleted.
	vm instances.VMState
}

// lane is an instance with one operation per round. Migrations move it between its two hosts.
type lane struct {
	name, host, other string
	rounds            []interruption
	id                string
	volume            string // its second one
	round             int    // index of the current round
}

func (l *lane) now() interruption { return l.rounds[l.round] }

// moved updates the lane's hosts after the instance has moved.
func (l *lane) moved(host string) {
	if host == l.other && host != "" {
		l.host, l.other = l.other, l.host
	}
}

// ports returns how many ports the instance has after the current round.
func (l *lane) ports() int {
	n := 1
	for _, one := range l.rounds[:l.round+1] {
		switch one.kind {
		case instances.OpAttachInterface:
			n++
		case instances.OpDetachInterface:
			n--
		}
	}
	return n
}

const victimHost, otherHost = "client-1", "client-2"

// Bodies of interruptions that are no actions.
const attach, detach = "attach", "detach"

// lanes returns lanes whose rounds cover every kind of operation. One process is killed in each
// round: the leader in one test, the client of victimHost in another. So each operation runs on
// victimHost at that moment, and migrations start or end there.
func lanes() []*lane {
	here := func(name string, rounds ...interruption) *lane {
		return &lane{name: name, host: victimHost, other: otherHost, rounds: rounds}
	}
	there := func(name string, rounds ...interruption) *lane {
		return &lane{name: name, host: otherHost, other: victimHost, rounds: rounds}
	}
	shelve := interruption{instances.OpShelve, `{"shelve": null}`, instances.StepPowerOff, false, instances.VMShelved}
	resize := interruption{instances.OpResize, `{"resize": {"flavorRef": "FLAVOR"}}`, instances.StepPowerOff, false,
		instances.VMResized}
	resizeArrives := interruption{instances.OpResize, resize.body, instances.StepImport, true, resize.vm}
	migrate := interruption{instances.OpMigrate, `{"migrate": {"host": "HOST"}}`, instances.StepPowerOff, false,
		instances.VMResized}
	migrateArrives := interruption{instances.OpMigrate, migrate.body, instances.StepImport, true, migrate.vm}
	live := interruption{instances.OpLiveMigrate, `{"os-migrateLive": {"host": "HOST", "block_migration": "auto"}}`,
		instances.StepMigrate, true, instances.VMActive}
	livePrepares := interruption{instances.OpLiveMigrate, live.body, instances.StepPrepare, false, live.vm}
	confirm := interruption{instances.OpConfirmResize, `{"confirmResize": null}`, instances.StepForget, false,
		instances.VMActive}
	revertDiscards := interruption{instances.OpRevertResize, `{"revertResize": null}`, instances.StepDiscard, false,
		instances.VMActive}
	revertReturns := interruption{instances.OpRevertResize, revertDiscards.body, instances.StepReturn, true,
		instances.VMActive}
	image := interruption{instances.OpSnapshot, `{"createImage": {"name": "snap"}}`, instances.StepSnapshot, false,
		instances.VMActive}
	backup := interruption{instances.OpBackup,
		`{"createBackup": {"name": "backup", "backup_type": "daily", "rotation": 1}}`,
		instances.StepSnapshot, false, instances.VMActive}
	active := func(k instances.OperationKind, body string) interruption {
		return interruption{k, body, "", false, instances.VMActive}
	}
	becomes := func(k instances.OperationKind, action string, vm instances.VMState) interruption {
		return interruption{k, `{"` + action + `": null}`, "", false, vm}
	}
	remove := becomes(instances.OpDelete, "forceDelete", "")
	plug := interruption{instances.OpAttachInterface, attach, instances.StepPlug, false, instances.VMActive}
	unplug := interruption{instances.OpDetachInterface, detach, instances.StepUnplug, false, instances.VMActive}
	return []*lane{
		here("paused", becomes(instances.OpPause, "pause", instances.VMPaused),
			becomes(instances.OpUnpause, "unpause", instances.VMActive), remove),
		here("suspended", becomes(instances.OpSuspend, "suspend", instances.VMSuspended),
			becomes(instances.OpResume, "resume", instances.VMActive), image),
		here("rescued", becomes(instances.OpRescue, "rescue", instances.VMRescued),
			becomes(instances.OpUnrescue, "unrescue", instances.VMActive), backup),
		here("stopped", becomes(instances.OpStop, "os-stop", instances.VMStopped),
			becomes(instances.OpStart, "os-start", instances.VMActive),
			active(instances.OpRebuild, `{"rebuild": {"imageRef": "IMAGE"}}`)),
		here("shelved", shelve, becomes(instances.OpShelveOffload, "shelveOffload", instances.VMShelvedOffloaded),
			becomes(instances.OpUnshelve, "unshelve", instances.VMActive)),
		here("unshelved", shelve, becomes(instances.OpUnshelveHere, "unshelve", instances.VMActive)),
		here("deleted", interruption{instances.OpSoftDelete, http.MethodDelete, "", false, instances.VMSoftDeleted},
			becomes(instances.OpRestore, "restore", instances.VMActive), resize),
		here("guest", active(instances.OpSetPassword, changePassword),
			becomes(instances.OpCrashDump, "trigger_crash_dump", instances.VMActive),
			active(instances.OpSoftReboot, `{"reboot": {"type": "SOFT"}}`)),
		here("new", interruption{instances.OpBuild, "", instances.StepSpawn, false, instances.VMActive},
			active(instances.OpHardReboot, `{"reboot": {"type": "HARD"}}`), remove),
		here("plugged", plug, unplug, remove),
		here("plugged-and-removed", plug, remove),
		here("stored", active(instances.OpAttachVolume, attachVolume), active(instances.OpExtendVolume, extendVolume),
			active(instances.OpDetachVolume, detachVolume)),
		here("resized", resize, confirm, livePrepares),
		here("migrated", migrate, revertReturns),
		here("live", live, livePrepares),
		there("resized-to-victim", resizeArrives, revertDiscards, livePrepares),
		there("migrated-to-victim", migrateArrives, revertDiscards),
		there("live-to-victim", livePrepares, migrate),
	}
}

// TestEveryKindIsInterrupted fails if a kind of operation is missing in the tests below.
func TestEveryKindIsInterrupted(t *testing.T) {
	t.Parallel()
	have := []instances.OperationKind{instances.OpEvacuate} // TestKilledWhileEvacuating
	for _, l := range lanes() {
		for _, c := range l.rounds {
			have = append(have, c.kind)
		}
	}
	have = append(have, instances.OpSwapVolume) // it needs a Cinder; see TestCinderWithKilledServers

	have = append(have, instances.OpSaveBackup, instances.OpRestoreBackup) // TestInstanceBackups
	have = append(have, instances.OpExportDisks, instances.OpImportDisks)  // TestImportAndExport
	slices.Sort(have)
	want := operation.Kinds()
	slices.Sort(want)
	require.Equal(t, want, slices.Compact(have))
}

// earlySlow lists the driver calls of the steps at which early operations are interrupted, slow
// those of the other operations. They are slow enough for all operations to be running at the same
// moment. Their durations differ, so that some end before a new leader is elected and some after.
const (
	earlySlow = "import_disks live_migrate start"
	slow      = "create destroy stop reboot pause unpause suspend resume rescue unrescue rebuild snapshot " +
		"set_admin_password trigger_crash_dump prepare_migration attach_interface detach_interface " +
		"attach_volume extend_volume detach_volume"
)

// slowDown sets the latency of the fake drivers: 8 s for the given methods, less for those in slow,
// none for all others. A restarted client has no latency.
func (k *killTest) slowDown(methods string) {
	k.t.Helper()
	latency := map[string]string{}
	for i, m := range strings.Fields(methods) {
		latency[m] = "8s"
		if slices.Contains(strings.Fields(slow), m) {
			latency[m] = fmt.Sprintf("%ds", 4+i%5)
		}
		// The driver outlives its agent. A guest that arrived before the lease ends would be an orphan.
		if m == "live_migrate" && k.hostLost {
			latency[m] = "25s"
		}
	}
	line, err := json.Marshal(map[string]any{"action": "script", "latency": latency})
	require.NoError(k.t, err)
	for _, a := range k.clients {
		if !a.running() {
			continue
		}
		path := controlFile(a)
		f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		require.NoError(k.t, err)
		// The driver records that it has read a line before it applies it. When it has recorded the
		// second line, the first is applied.
		_, err = fmt.Fprintf(f, "%s\n%s\n", line, line)
		require.NoError(k.t, errors.Join(err, f.Close()))
		info, err := os.Stat(path)
		require.NoError(k.t, err)
		eventually(k.t, 20*time.Second, "latency set on "+a.name, func() error {
			h, _, err := journalOf(a)
			if err == nil && h.Control < info.Size() {
				err = fmt.Errorf("%d of %d bytes read", h.Control, info.Size())
			}
			return err
		})
	}
}

func controlFile(a *agent) string { return filepath.Join(a.dir, "control") }

// killTest runs rounds of operations and kills a process in each.
type killTest struct {
	*fleet
	hostLost      bool // a host was lost, so its operations may have failed
	image, flavor string
	larger        string
	network       string
	project       string
	requests      sync.WaitGroup // that last as long as their operation
}

func newKillTest(t *testing.T, clients int, lease time.Duration) *killTest {
	t.Helper()
	f := fleetSpec{clients: clients, lease: lease, server: "reclaim_interval = \"1h\"\n shelved_offload_after = " +
		"\"never\"\n scheduler {\n resize_to_same_host = false\n }\n",
		clientBlock: func(int) string { return "drivers = [\"fake\"]\n" }, clientFile: func(int) string { return "" },
		controlled: true}.start(t)
	k := &killTest{fleet: f}
	k.image, k.flavor = f.prepare(f.cloud, bytes.Repeat([]byte("x"), 1<<20))
	disk := 0
	fl, err := flavors.Create(t.Context(), f.cloud.compute, flavors.CreateOpts{
		Name: "larger", RAM: 128, VCPUs: 2, Disk: &disk}).Extract()
	require.NoError(t, err)
	k.larger = fl.ID
	var me struct {
		Token struct{ Project struct{ ID string } }
	}
	require.NoError(t, f.cloud.get(f.servers[0].url()+"/identity/v3/auth/tokens", &me))
	k.project = me.Token.Project.ID
	_, err = f.cloud.send(http.MethodPut, f.cloud.compute.Endpoint+"os-quota-sets/"+k.project,
		`{"quota_set": {"instances": 100, "cores": 100}}`)
	require.NoError(t, err)
	_, err = f.cloud.send(http.MethodPut, volumeURL(f.cloud)+"os-quota-sets/"+k.project, `{"quota_set": {"volumes": 100}}`)
	require.NoError(t, err)
	k.network = f.createNetwork()
	t.Cleanup(k.requests.Wait)
	return k
}

// build creates an instance on a host.
func (k *killTest) build(c *cloud, name, host string) (id string, err error) {
	body := fmt.Sprintf(`{"server": {"name": %q, "imageRef": %q, "flavorRef": %q, "networks": [{"uuid": %q}], `+
		`"host": %q, "block_device_mapping_v2": [%s]}}`, name, k.image, k.flavor, k.network, host, blankVolume)
	b, err := c.send(http.MethodPost, c.compute.Endpoint+"servers", body)
	if err != nil {
		return "", err
	}
	var v struct{ Server struct{ ID string } }
	err = json.Unmarshal(b, &v)
	return v.Server.ID, err
}

// request sends the lane's current operation.
func (k *killTest) request(c *cloud, l *lane) (err error) {
	switch body := l.now().body; body {
	case "":
		l.id, err = k.build(c, l.name, l.host)
	case http.MethodDelete:
		_, err = c.send(http.MethodDelete, c.compute.Endpoint+"servers/"+l.id, "")
	case attach: // the response comes when the operation has ended, if the server still runs
		k.requests.Go(func() {
			_, _ = c.send(http.MethodPost, c.compute.Endpoint+"servers/"+l.id+"/os-interface",
				fmt.Sprintf(`{"interfaceAttachment": {"net_id": %q}}`, k.network))
		})
	case attachVolume, extendVolume, detachVolume:
		err = k.changeVolume(c, l)
	case changePassword: // as for attach
		k.requests.Go(func() { _ = c.act(l.id, body) })
	case detach:
		var ports []portView
		if ports, err = k.portsOf(c, l.id); err == nil {
			_, err = c.send(http.MethodDelete, c.compute.Endpoint+"servers/"+l.id+"/os-interface/"+
				ports[len(ports)-1].ID, "")
		}
	default:
		err = c.act(l.id, strings.NewReplacer("HOST", l.other, "IMAGE", k.image, "FLAVOR", k.larger).Replace(body))
	}
	return err
}

// inParallel calls f for all elements concurrently and waits. The test fails if a call returns an
// error.
func inParallel[T any](t *testing.T, all []T, f func(T) error) {
	t.Helper()
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, one := range all {
		wg.Go(func() { errs[i] = f(one) })
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
}

type operationView struct {
	ID, Kind, Status, Step, Error string
	InstanceID                    string `json:"instance_id"`
	History                       []any
}

func (k *killTest) operations(c *cloud, a *agent, query string) ([]operationView, error) {
	var l struct{ Operations []operationView }
	err := c.get(a.url()+"/v1/operations?"+query, &l)
	return l.Operations, err
}

// begin starts the lanes' operations and returns when all of them are at their steps.
func (k *killTest) begin(c *cloud, a *agent, in []*lane) {
	k.t.Helper()
	var early, rest []*lane
	for _, l := range in {
		if l.now().early {
			early = append(early, l)
		} else {
			rest = append(rest, l)
		}
	}
	k.slowDown(earlySlow)
	inParallel(k.t, early, func(l *lane) error { return k.request(c, l) })
	k.waitInterruptible(c, a, early)
	k.slowDown(slow + " " + earlySlow)
	inParallel(k.t, rest, func(l *lane) error { return k.request(c, l) })
	k.waitInterruptible(c, a, in)
}

func (k *killTest) waitInterruptible(c *cloud, a *agent, in []*lane) {
	k.t.Helper()
	eventually(k.t, 20*time.Second, "all operations at their steps", func() error {
		open, err := k.operations(c, a, "active=true&all_projects=true")
		if err != nil {
			return err
		}
		for _, l := range in {
			one := l.now()
			if !slices.ContainsFunc(open, func(o operationView) bool {
				return o.InstanceID == l.id && o.Kind == string(one.kind) && o.Status == "running" &&
					(one.at == "" || o.Step == string(one.at))
			}) {
				return fmt.Errorf("%s of %s (%s) is not at %q, with %d operations open", one.kind, l.name, l.id, one.at,
					len(open))
			}
		}
		return nil
	})
}

// waitEnded waits until no operation is active.
func (k *killTest) waitEnded(c *cloud, a *agent) {
	k.t.Helper()
	eventually(k.t, 90*time.Second, "end of all operations", func() error {
		open, err := k.operations(c, a, "active=true&all_projects=true")
		if err == nil && len(open) > 0 {
			err = fmt.Errorf("open: %+v", open)
		}
		return err
	})
}

// lastOperation returns the lane's newest operation of the current kind.
func (k *killTest) lastOperation(c *cloud, a *agent, l *lane) operationView {
	k.t.Helper()
	ops, err := k.operations(c, a, "instance="+l.id)
	require.NoError(k.t, err)
	i := slices.IndexFunc(ops, func(o operationView) bool { return o.Kind == string(l.now().kind) })
	require.GreaterOrEqual(k.t, i, 0, "%s: %+v", l.name, ops)
	return ops[i]
}

// waitSucceeded waits until all operations have ended and checks that they succeeded.
func (k *killTest) waitSucceeded(c *cloud, a *agent, in []*lane) {
	k.t.Helper()
	k.waitEnded(c, a)
	for _, l := range in {
		op := k.lastOperation(c, a, l)
		require.Equal(k.t, "succeeded", op.Status, "%s: %+v", l.name, op)
	}
}

// create builds the instances of all lanes that do not start with a build.
func (k *killTest) create(all []*lane) {
	k.t.Helper()
	inParallel(k.t, all, func(l *lane) (err error) {
		if l.now().body != "" {
			l.id, err = k.build(k.cloud, l.name, l.host)
		}
		return err
	})
	for _, l := range all {
		if l.id != "" {
			waitStatus(k.t, k.cloud, 60*time.Second, "ACTIVE", l.id)
		}
	}
}

// run executes all rounds. In each, strike kills a process when all operations are at their steps.
// The function that it returns is called after they have ended.
func (k *killTest) run(strike func(round int) (after func())) {
	k.t.Helper()
	in := lanes()
	k.create(in)
	for round := 0; len(in) > 0; round++ {
		a := k.follower()
		c := login(k.t, a.url(), "admin", k.password, "admin")
		k.begin(c, a, in)
		died := time.Now()
		after := strike(round)
		k.slowDown("")
		k.waitSucceeded(c, a, in)
		byID := k.waitConsistent(c, a)
		k.t.Logf("round %d: %d operations ended %v after the death", round, len(in),
			time.Since(died).Round(time.Millisecond))
		for _, l := range in {
			require.Equal(k.t, l.now().vm, byID[l.id].VM, "%s", l.name)
			k.requirePorts(c, l)
			l.moved(byID[l.id].Host)
			l.round++
		}
		in = slices.DeleteFunc(in, func(l *lane) bool { return l.round == len(l.rounds) })
		after()
	}
	k.requireAddresses(k.cloud)
}

// TestLeaderKilledInEveryOperation kills the leader during every kind of operation. The next leader
// must complete them and leave nothing behind on any host.
func TestLeaderKilledInEveryOperation(t *testing.T) {
	t.Parallel()
	k := newKillTest(t, 2, 20*time.Second)
	k.run(func(int) func() {
		victim := k.leader()
		victim.kill()
		return func() { k.restart(victim) } // the next round can kill the new leader
	})
}

// restart starts a server and waits until it answers.
func (k *killTest) restart(server *agent) {
	k.t.Helper()
	server.start()
	eventually(k.t, 40*time.Second, "response from the restarted server", func() error {
		var v map[string]any
		return k.cloud.get(server.url()+"/v1/hosts", &v)
	})
}

// TestClientKilledInEveryOperation kills and restarts the client during every kind of operation on
// its host, including migrations from and to it. All operations must succeed and leave nothing
// behind on any host. In the second round the driver process is killed as well, in the third round
// the leader.
func TestClientKilledInEveryOperation(t *testing.T) {
	t.Parallel()
	k := newKillTest(t, 2, 30*time.Second)
	k.run(func(round int) func() {
		after, driver := func() {}, []int(nil)
		if round == 1 {
			driver = k.clients[0].pluginPIDs()
			require.Len(t, driver, 1)
		}
		if round == 2 {
			leader := k.leader()
			leader.kill()
			after = func() { k.restart(leader) }
		}
		k.clients[0].kill()
		for _, pid := range driver {
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		}
		k.clients[0].start()
		return after
	})
}

// waitHost waits until the host has the status.
func (k *killTest) waitHost(name, status string) {
	k.t.Helper()
	eventually(k.t, 40*time.Second, name+" "+status, func() error {
		var h struct {
			Status string
			Why    string `json:"status_reason"`
		}
		if err := k.native("/v1/hosts/"+name, &h); err != nil {
			return err
		}
		if h.Status != status {
			return fmt.Errorf("host: %+v", h)
		}
		return nil
	})
}

// TestHostLostInEveryOperation kills the client during every kind of operation on its host and
// restarts it after its lease has ended. Each operation must be completed, be undone, or leave the
// instance in ERROR. When the client is back, claims, records and guests must agree.
func TestHostLostInEveryOperation(t *testing.T) {
	t.Parallel()
	k := newKillTest(t, 2, leaseTTL)
	k.hostLost = true
	all := k.prepareAll()
	a := k.servers[0]
	k.begin(k.cloud, a, all)
	k.clients[0].kill()
	k.slowDown("")
	k.waitHost(victimHost, "down")
	k.waitEnded(k.cloud, a)
	k.clients[0].start()
	byID := k.waitConsistent(k.cloud, a)
	ends := map[string]int{}
	for _, l := range all {
		op, vm, prior := k.lastOperation(k.cloud, a, l), byID[l.id].VM, instances.VMActive
		switch {
		case l.now().kind == instances.OpBuild:
			prior = instances.VMError
		case l.round > 0:
			prior = l.rounds[l.round-1].vm
		}
		if op.Status == "succeeded" {
			ends["done"]++
			require.Equal(t, l.now().vm, vm, "%s: %+v", l.name, op)
			continue
		}
		require.Contains(t, []instances.VMState{prior, instances.VMError}, vm, "%s: %+v", l.name, op)
		require.True(t, vm == prior || operation.Of(l.now().kind).Advice != "",
			"%s is in ERROR without advice for the user", l.name)
		ends[string(vm)]++
	}
	t.Logf("%d operations: %v", len(all), ends)
	for id := range byID { // instances can be deleted in any state
		require.NoError(t, k.cloud.act(id, `{"forceDelete": null}`))
	}
	k.waitEnded(k.cloud, a)
	require.Empty(t, k.waitConsistent(k.cloud, a))
	k.requireAddresses(k.cloud)
}

// TestLeaderKilledAsOperationsEnd kills the leader when the first of many operations ends, so that
// hosts report results to a dying leader or to none.
func TestLeaderKilledAsOperationsEnd(t *testing.T) {
	t.Parallel()
	k := newKillTest(t, 2, 20*time.Second)
	all := k.prepareAll()
	a, victim := k.follower(), k.leader()
	c := login(t, a.url(), "admin", k.password, "admin")
	k.slowDown(slow + " " + earlySlow)
	inParallel(t, all, func(l *lane) error { return k.request(c, l) })
	eventually(t, 20*time.Second, "end of the first operation", func() error {
		open, err := k.operations(c, a, "active=true&all_projects=true")
		if err == nil && len(open) == len(all) {
			err = errors.New("all operations are active")
		}
		return err
	})
	victim.kill()
	k.slowDown("")
	k.waitSucceeded(c, a, all)
	byID := k.waitConsistent(c, a)
	for _, l := range all {
		require.Equal(t, l.now().vm, byID[l.id].VM, l.name)
	}
}

// prepareAll creates a separate lane for each round of each lane and runs it up to its last
// operation, so that one kill interrupts all operations.
func (k *killTest) prepareAll() []*lane {
	k.t.Helper()
	var all []*lane
	for _, l := range lanes() {
		for n := range l.rounds {
			rounds := slices.Clone(l.rounds[:n+1])
			if rounds[n].kind == instances.OpBuild {
				rounds[n].at = "" // a host limits concurrent builds, so this one may still be waiting
			}
			all = append(all, &lane{name: fmt.Sprintf("%s-%d-%s", l.name, n, rounds[n].kind), host: l.host,
				other: l.other, rounds: rounds})
		}
	}
	k.create(all)
	for range 2 {
		k.setup(all)
	}
	return all
}

// setup runs the next operation of each lane that has not reached its last one, without
// interruption.
func (k *killTest) setup(all []*lane) {
	k.t.Helper()
	in := slices.DeleteFunc(slices.Clone(all), func(l *lane) bool { return l.round == len(l.rounds)-1 })
	inParallel(k.t, in, func(l *lane) error { return k.request(k.cloud, l) })
	k.waitSucceeded(k.cloud, k.servers[0], in)
	byID := k.waitConsistent(k.cloud, k.servers[0])
	for _, l := range in {
		require.Equal(k.t, l.now().vm, byID[l.id].VM, "%s", l.name)
		l.moved(byID[l.id].Host)
		l.round++
	}
}

// TestKilledWhileEvacuating evacuates the instances of a lost host, and kills first the leader and
// then a destination's client. When the lost host returns, it must keep its old guests until their owner
// deletes them, and the migrations must be completed.
func TestKilledWhileEvacuating(t *testing.T) {
	t.Parallel()
	k := newKillTest(t, 3, 3*leaseTTL) // the destinations must keep their leases through an election
	evacuate := func(name, other string) *lane {
		body := `{"evacuate": {"host": "HOST"}}`
		if other == "" {
			body = `{"evacuate": {}}`
		}
		return &lane{name: name, host: victimHost, other: other, rounds: []interruption{
			{instances.OpEvacuate, body, instances.StepSpawn, false, instances.VMActive}}}
	}
	first := []*lane{evacuate("running", ""), evacuate("stopped", "client-3"), evacuate("rebooting", otherHost)}
	second := []*lane{evacuate("to-the-victim", otherHost), evacuate("also-to-the-victim", otherHost)}
	first[1].rounds[0].vm = instances.VMStopped
	all := slices.Concat(first, second)
	k.keepTwoCopies()
	k.create(all)
	require.NoError(t, k.cloud.act(first[1].id, `{"os-stop": null}`))
	waitStatus(t, k.cloud, 30*time.Second, "SHUTOFF", first[1].id)
	k.slowDown("reboot") // one instance is rebooting when its host is lost
	require.NoError(t, k.cloud.act(first[2].id, `{"reboot": {"type": "HARD"}}`))
	waitRunning(t, k.cloud, k.servers[0], first[2].id, string(instances.OpHardReboot))
	k.clients[0].kill()
	k.waitHost(victimHost, "down")
	k.cli("host", "fence", "-confirm-off", victimHost)

	victim, a := k.leader(), k.follower()
	c := login(t, a.url(), "admin", k.password, "admin")
	k.begin(c, a, first)
	victim.kill()
	k.slowDown("")
	k.waitSucceeded(c, a, first)

	k.begin(c, a, second)
	k.clients[1].kill()
	k.clients[1].start()
	k.slowDown("")
	k.waitSucceeded(c, a, second)
	leftovers, err := guestsOf(k.clients[0])
	require.NoError(t, err)
	require.Len(t, leftovers, len(all), "the lost host must still have its guests")

	k.clients[0].start()
	victim.start()
	k.awaitCLI(strings.Repeat("available", len(all)), "{{range .}}{{.status}}{{end}}", "kept-disk", "list")
	k.cli(append([]string{"kept-disk", "delete"}, strings.Fields(k.cli("kept-disk", "list", "-t",
		"{{range .}}{{.id}} {{end}}"))...)...)
	byID := k.waitConsistent(c, a)
	for _, l := range all {
		require.Equal(t, l.now().vm, byID[l.id].VM, l.name)
		require.NotEqual(t, victimHost, byID[l.id].Host)
	}
}
