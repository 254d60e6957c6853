package problem

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/backups"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/images"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges"
	"github.com/kilonova-cloud/kilonova/nomadlike/gauges/gaugestest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

var (
	shop     = jobs.Key{ProjectID: "p", Job: "shop"}
	lastWeek = now().Add(-7 * 24 * time.Hour)
	east     = &regions.Region{Name: "east"}
)

func (c *cloud) addHost(change func(*instances.Host)) {
	h := goodHost("x")
	change(h)
	c.put("hosts", h)
}

func instance(id string, vm instances.VMState) *instances.Instance {
	return &instances.Instance{ID: structs.InstanceID(id), Name: "vm-" + id, ProjectID: "p", VM: vm, HostID: "x",
		CreatedAt: lastWeek, LaunchedAt: lastWeek, Fault: &instances.Fault{Message: "on node-x", Public: "it broke"}}
}

func (c *cloud) loseHost() {
	c.addHost(func(h *instances.Host) { h.Status = instances.HostDown })
	c.put("instances", instance("1", instances.VMActive))
}

func (c *cloud) addService(k jobs.Key, deployment jobs.DeploymentStatus, slots ...jobs.Status) {
	c.put("jobs", &jobs.Job{Key: k, Goal: jobs.Running, Version: 2,
		Counts: []jobs.Count{{Group: "web", Slots: len(slots)}}})
	c.put("job_deployments", &jobs.Deployment{Key: k, Version: 2, Status: deployment, Reverts: true})
	for i, status := range slots {
		c.put("job_slots", &jobs.Slot{Key: k, Group: "web", Index: i, Status: status})
	}
}

func (c *cloud) addRuns(goal jobs.Goal, statuses ...jobs.RunStatus) {
	c.put("jobs", &jobs.Job{Key: shop, Goal: goal, Version: 1})
	for i, status := range statuses {
		c.put("job_runs", &jobs.Run{Key: shop, Number: uint64(i + 1), Status: status})
	}
}

func (c *cloud) addStore(freeGiB int64, fault string) {
	c.put("volume_stores", &volumes.Store{HostID: "h", Host: "node-h", Volumes: 1, StoreFacts: volumes.StoreFacts{
		Name: "local", Problem: fault, StoreInfo: volumes.StoreInfo{TotalGiB: 100, FreeGiB: freeGiB}}})
}

func (c *cloud) addVolume(copies ...volumes.Copy) {
	c.addStore(50, "")
	v := &volumes.Volume{}
	v.ID, v.ProjectID = "v", "p"
	v.Store, v.Engine = "local", "h"
	v.Copies = copies
	c.put("volumes", v)
}

// addBalancer adds one whose first listener has a member that it cannot reach.
func (c *cloud) addBalancer(host structs.HostID) {
	member := networks.PoolMember{Address: netip.IPv4Unspecified()}
	b := &networks.Balancer{ID: "b", PortID: "port", Resource: networks.Resource{ProjectID: "p"},
		Listeners: []networks.Listener{{PoolID: "pool"}, {}},
		Pools:     []networks.Pool{{Part: networks.Part{ID: "pool"}, Members: []networks.PoolMember{member}}}}
	c.put("ports", &networks.Port{ID: "port", Binding: networks.Binding{HostID: host}})
	c.put("balancers", b)
	c.put("balancer_states", &networks.BalancerState{ID: "b"})
}

func (c *cloud) loseObject() {
	bucket := &objects.Bucket{Name: "box", ProjectID: "p"}
	c.put("buckets", bucket)
	c.lost = []objectstore.LostObject{{Bucket: bucket}}
}

// causes has a state for each kind. problems.spec.ts and TestProblemsOfServers cause most with the built program.
var causes = map[*Kind]func(*cloud){
	serverDown:      func(c *cloud) { c.server = nil },
	serverUnhealthy: func(c *cloud) { c.server.Problem = "there is no leader" },
	diskFull:        func(c *cloud) { c.server.DiskTotal, c.server.DiskFree = 400<<20, 150<<20 },
	instancePaused: func(c *cloud) {
		ins := instance("1", instances.VMPaused)
		ins.PowerReason = "paused by the hypervisor after an I/O error of its disk"
		c.put("instances", ins, instance("2", instances.VMPaused))
	},
	clockJumped: func(c *cloud) { c.server.ClockStep = 960 * time.Hour },
	dutyFailing: func(c *cloud) { c.server.FailingDuties = []structs.FailingDuty{{Name: "dns", Error: "refused"}} },
	certificateExpires: func(c *cloud) {
		c.server.Expiring = []structs.ExpiringCertificate{{Use: "rpc", Host: "node-h"}}
	},
	regionDown:       func(c *cloud) { c.regions = []federation.Status{{Region: east, Err: errors.New("silent")}} },
	regionHeld:       func(c *cloud) { c.regions = []federation.Status{{Region: east, Hold: "it went back"}} },
	regionBehind:     func(c *cloud) { c.regions = []federation.Status{{Region: east, Lag: time.Hour}} },
	notChecked:       func(c *cloud) { c.Unready = errors.New("node-h is silent") },
	noHosts:          func(c *cloud) { c.Write(func(tx *state.Txn) { instances.DeleteHost(tx, "h") }) },
	hostDown:         (*cloud).loseHost,
	instancesUnknown: (*cloud).loseHost,
	hostUnhealthy: func(c *cloud) {
		c.addHost(func(h *instances.Host) { h.FailedChecks = []instances.FailedCheck{{Blocks: "volumes"}} })
	},
	disksLost: func(c *cloud) { c.put("disk_losses", &instances.DiskLoss{InstanceID: "1", ProjectID: "p"}) },
	coverDisks: func(c *cloud) {
		c.put("orphans", &instances.Orphan{HostID: "h", Kept: &instances.Kept{ID: "k", ProjectID: "p", Name: "shop-web-1",
			Cause: instances.CauseCover, Until: now()}})
	},
	volumeKept: func(c *cloud) {
		c.put("kept_root_volumes", &volumes.KeptRoot{VolumeID: "v", ProjectID: "p", Cause: volumes.CauseRestore})
	},
	hostOrphans: func(c *cloud) { c.put("orphans", &instances.Orphan{HostID: "h"}) },
	drainStuck: func(c *cloud) {
		c.addHost(func(h *instances.Host) { h.Disabled = true })
		c.put("drains", &moves.Drain{HostID: "x", Status: moves.DrainRunning, StartedAt: lastWeek})
	},
	rebalancerStopped: func(c *cloud) {
		c.put("rebalance", &moves.Rebalance{Zones: []moves.Zone{{Name: "nova", Failures: 9}}})
	},
	instanceError: func(c *cloud) { c.put("instances", instance("1", instances.VMError)) },
	instanceCrashed: func(c *cloud) {
		ins := instance("1", instances.VMStopped)
		ins.PowerReason = "the hypervisor has neither the guest nor its disks"
		c.put("instances", ins)
	},
	jobDown: func(c *cloud) { // a repair does not end the problem
		c.addService(shop, jobs.DeploymentSuccessful, jobs.Status{State: jobs.SlotStarting, Repairs: 1})
	},
	jobDegraded: func(c *cloud) {
		c.addService(shop, jobs.DeploymentSuccessful, jobs.Status{State: jobs.SlotLost},
			jobs.Status{State: jobs.SlotAvailable})
	},
	deploymentFailed:  func(c *cloud) { c.addService(shop, jobs.DeploymentFailed) },
	deploymentWaiting: func(c *cloud) { c.addService(shop, jobs.DeploymentWaiting) },
	rolloutFailed: func(c *cloud) {
		c.put("job_rollouts", &jobs.Rollout{Key: shop, UpdatedAt: now(),
			RolloutProgress: jobs.RolloutProgress{Stage: jobs.StageFailed}})
	},
	runFailed:        func(c *cloud) { c.addRuns(jobs.Running, jobs.RunComplete, jobs.RunFailed, jobs.RunRunning) },
	balancerDown:     func(c *cloud) { c.addBalancer("gone") },
	balancerDegraded: func(c *cloud) { c.addBalancer("h") },
	volumeLost:       func(c *cloud) { c.addVolume(volumes.Copy{HostID: "h", Stale: true}) },
	volumeDegraded:   func(c *cloud) { c.addVolume(volumes.Copy{HostID: "h"}, volumes.Copy{HostID: "x", Stale: true}) },
	storeDown:        func(c *cloud) { c.addStore(50, "not mounted") },
	storeFull:        func(c *cloud) { c.addStore(4, "") },
	objectsLost:      (*cloud).loseObject,
	volumeError: func(c *cloud) {
		v := &volumes.Volume{}
		v.ProjectID, v.Status = "p", volumes.ErrorDeleting
		c.put("volumes", v)
	},
	backupDamaged: func(c *cloud) {
		c.put("backups", &backups.Backup{ID: "b", ProjectID: "p", Status: backups.Damaged, Error: "on node-h"})
	},
	backupOverdue: func(c *cloud) {
		c.put("instances", instance("1", instances.VMActive))
		c.put("backup_policies", &backups.Policy{ID: "n", ProjectID: "p", Cron: "@daily", CreatedAt: lastWeek})
	},
	backupSkipped: func(c *cloud) {
		c.put("instances", instance("1", instances.VMRescued))
		c.put("backup_policies", &backups.Policy{ID: "n", ProjectID: "p", Cron: "@daily", CreatedAt: lastWeek})
	},
	backupPolicyEmpty: func(c *cloud) {
		c.put("instances", instance("1", instances.VMActive))
		c.put("backup_policies", &backups.Policy{ID: "n", ProjectID: "p", Cron: "@daily", Tag: "db",
			CreatedAt: lastWeek})
	},
	backupMisdated: func(c *cloud) {
		c.put("backups", &backups.Backup{ID: "b", ProjectID: "p", Status: backups.Available,
			CreatedAt: structs.TimeOf(time.Now().Add(time.Hour))})
	},
	unknownData: func(c *cloud) {
		c.put("unknown_data", &backups.Unknown{ID: "u", Kind: backups.UnknownImages, Place: "server s", Files: 1})
	},
	takeOverPending: func(c *cloud) {
		c.put("backup_writers", &backups.Writer{Waiting: true})
		c.put("backup_folders", &backups.Folder{})
	},
}

func TestTakeOverIsPendingForAnExternalImage(t *testing.T) {
	t.Parallel()
	core := coretest.New()
	core.Write(backups.Restored)
	require.Empty(t, ofTakeOver(core.Stale(), 0))
	core.Write(func(tx *state.Txn) { images.PutImage(tx, &images.Image{ID: "i", External: true}) })
	require.Len(t, ofTakeOver(core.Stale(), 0), 1)
}

func TestEachKindComesAndGoes(t *testing.T) {
	t.Parallel()
	for _, kind := range Kinds {
		t.Run(kind.Name, func(t *testing.T) {
			c := newCloud(t)
			require.Empty(t, c.all())
			require.NotNil(t, causes[kind], "the kind needs a cause")
			causes[kind](c)
			all := c.all()
			ofKind := func(p api.CloudProblem) bool { return p.Kind == kind.Name }
			require.True(t, slices.ContainsFunc(all, ofKind), "%v", all)
			p := all[slices.IndexFunc(all, ofKind)]
			require.NotEmpty(t, p.What)
			require.WithinRange(t, p.Since.Time, lastWeek.Time(), time.Now())
			require.Regexp(t, `^kilonova \w`, p.Next)

			metrics := func() string { return strings.Join(gaugestest.Lines(gauges.Collector(c.finder.Metrics)), "\n") }
			none := fmt.Sprintf("problems{kind=%q,severity=%q} 0", p.Kind, p.Severity)
			require.NotContains(t, metrics(), none)
			require.Contains(t, metrics(), fmt.Sprintf("seconds{kind=%q,project_id=%q,severity=%q,subject=%q}", p.Kind,
				p.ProjectID, p.Severity, p.Subject))

			own := c.list(Query{Project: "p", Own: "p"}).Problems
			require.Equal(t, p.ProjectID == "p" || kind == notChecked, slices.ContainsFunc(own, ofKind))
			require.NotContains(t, fmt.Sprint(own), "node-", "members see no host")
			if kind != notChecked {
				require.Empty(t, c.list(Query{Project: "other"}).Problems)
				require.Empty(t, c.list(Query{}).Problems)
			}

			c.Core, c.answers = newCloud(t).Core, goodAnswers() // as after a restore
			require.Empty(t, c.all())
			require.Contains(t, metrics(), none)
		})
	}
}

func TestTheseAreNoProblems(t *testing.T) {
	t.Parallel()
	for name, cause := range map[string]func(*cloud){
		"an empty host in maintenance": func(c *cloud) {
			c.addHost(func(h *instances.Host) { h.Disabled, h.Status = true, instances.HostDown })
		},
		"a check that blocks nothing": func(c *cloud) {
			c.addHost(func(h *instances.Host) { h.FailedChecks = []instances.FailedCheck{{Name: "haproxy"}} })
		},
		"the drain of a host in service": func(c *cloud) {
			c.put("drains", &moves.Drain{HostID: "h", Status: moves.DrainIncomplete})
		},
		"a deployment under way": func(c *cloud) {
			c.addService(shop, jobs.DeploymentRunning, jobs.Status{State: jobs.SlotStarting, Reason: "refused"},
				jobs.Status{State: jobs.SlotPending, Reason: "it waits for db"})
		},
		"a stopped instance": func(c *cloud) { c.put("instances", instance("1", instances.VMStopped)) },
		"an old revert": func(c *cloud) {
			c.addService(shop, jobs.DeploymentSuccessful)
			c.put("job_deployments", &jobs.Deployment{Key: shop, Version: 1, Status: jobs.DeploymentFailed,
				EndedAt: lastWeek})
		},
		"a failed run before a good one": func(c *cloud) { c.addRuns(jobs.Running, jobs.RunFailed, jobs.RunComplete) },
		"a failed run of a stopped job":  func(c *cloud) { c.addRuns(jobs.Stopped, jobs.RunFailed) },
		"the certificate of a deleted host": func(c *cloud) {
			c.server.Expiring = []structs.ExpiringCertificate{{Host: "gone"}}
		},
	} {
		c := newCloud(t)
		cause(c)
		require.Empty(t, c.all(), name)
	}
}

// Alerts link to the heading that is the name of the kind.
func TestEachKindHasACure(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../website/docs/problems.md")
	require.NoError(t, err)
	for _, kind := range Kinds {
		_, cure, found := strings.Cut(string(page), "\n### "+kind.Name+"\n\n")
		require.True(t, found, kind.Name)
		require.Equal(t, kind.Severity == api.SeverityCritical, strings.HasPrefix(cure, "Critical."), kind.Name)
	}
}

func TestAnotherServerAnswersAtTheAddress(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.server, c.successor = nil, "s2"
	require.Contains(t, c.all()[0].What, "the server at 10.0.0.1:4747 has the id s2, not s1")
}

func TestNearlyFullHost(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.addHost(func(h *instances.Host) { h.FailedChecks = []instances.FailedCheck{{Name: "data", Text: "/d is small"}} })
	all := c.all()
	require.Len(t, all, 1)
	require.Equal(t, "The disk of host node-x is nearly full: /d is small", all[0].What)
}

func TestOlderHostThatRunsAReplacedGuest(t *testing.T) {
	t.Parallel()
	c := newCloud(t)
	c.put("orphans", &instances.Orphan{HostID: "x", Kept: &instances.Kept{ID: "k", ProjectID: "p"},
		Guest: instances.Guest{InstanceID: "1", Power: instances.PowerRunning}})
	c.addHost(func(h *instances.Host) { h.Format = fsm.FormatKeeping - 1 })
	require.Len(t, c.all(), 1)
	require.Contains(t, c.all()[0].What, "stops it only after its upgrade")
}
