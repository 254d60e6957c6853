package problem

import (
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/maintenance"
)

// maxDrainTime is how long a drain may run.
const maxDrainTime = 2 * time.Hour

func ofHosts(rd state.Reader, _ structs.Time) (all []problem) {
	if instances.CountHosts(rd) == 0 {
		return []problem{{key: key{noHosts, "", "hosts"}, what: "The cloud has no hosts",
			next: command("join-token create")}}
	}
	var down []*instances.Host
	for h := range instances.ImpairedHosts(rd) {
		if !h.Reachable() {
			down = append(down, h)
		}
		guests := int(instances.GetHostUsage(rd, h.ID).Instances)
		p := problem{key: key{subject: h.Name}, next: command("host status", h.Name)}
		switch {
		case h.Disabled && guests == 0: // it is in maintenance
			continue
		case h.Status == instances.HostDown:
			p.kind, p.since = hostDown, h.StatusAt
			p.what = fmt.Sprintf("Host %s is down, with %s on it", h.Name, counted(guests, "instance"))
			if h.Fence != nil && guests > 0 {
				p.what += "; it is fenced, so they can be evacuated"
				p.next = command("instance list -all-projects -host", h.Name)
			}
		case h.Defect() != "":
			p.kind, p.what = hostUnhealthy, because("Host "+h.Name+" is unhealthy", h.Defect())
		default:
			continue
		}
		all = append(all, p)
	}
	return append(all, ofDownHosts(rd, down)...)
}

// ofHostDisks finds the hosts whose data directory is nearly full. One that is full blocks instances, and ofHosts
// reports it.
func ofHostDisks(rd state.Reader, _ structs.Time) (all []problem) {
	for h := range instances.Hosts(rd) {
		for _, c := range h.FailedChecks {
			if c.Name == "data" && c.Blocks == "" && h.Status != instances.HostDown {
				all = append(all, problem{key: key{diskFull, "", h.Name}, next: command("host status", h.Name),
					what: because("The disk of host "+h.Name+" is nearly full", c.Text)})
			}
		}
	}
	return all
}

// ofDownHosts tells each project how many of its instances are on these hosts.
func ofDownHosts(rd state.Reader, down []*instances.Host) (all []problem) {
	projects := tallies[structs.ProjectID]{}
	for _, h := range down {
		since := h.StatusAt
		if h.Status != instances.HostDown { // it is forced down, and the state has no time for that
			since = 0
		}
		for ins := range instances.InstancesOnHost(rd, h.ID) {
			if ins.Counts() {
				projects.add(ins.ProjectID, ins.Name, since)
			}
		}
	}
	for project, t := range projects {
		all = append(all, problem{key: key{instancesUnknown, project, "instances"}, since: t.since,
			what: fmt.Sprintf("The state of %s is unknown, because a host is down: %s", counted(t.n, "instance"), t),
			next: command("instance list"), nextOutside: command("instance list -all-projects")})
	}
	return all
}

func ofOrphans(rd state.Reader, _ structs.Time) (all []problem) {
	orphans := map[string]int{} // by the name of their host
	for o := range instances.Orphans(rd) {
		if h := instances.GetHost(rd, o.HostID); h != nil && !o.Remove {
			orphans[h.Name]++
		}
	}
	for host, n := range orphans {
		all = append(all, problem{key: key{hostOrphans, "", host}, next: command("host orphans", host),
			what: fmt.Sprintf("Host %s has %s that no instance accounts for", host, counted(n, "guest"))})
	}
	for o := range instances.KeptOrphans(rd) {
		h := instances.GetHost(rd, o.HostID)
		if h.Reachable() && h.Format < fsm.FormatKeeping && o.Guest.Power == instances.PowerRunning && !o.Remove {
			all = append(all, problem{key: key{hostOrphans, "", h.Name}, next: command("host orphans", h.Name),
				what: "Host " + h.Name + " still runs a guest that was replaced, and stops it only after its upgrade"})
		}
	}
	return all
}

func ofDrains(rd state.Reader, now structs.Time) (all []problem) {
	for h := range instances.ImpairedHosts(rd) {
		p := problem{key: key{drainStuck, "", h.Name}, next: command("host drain -status", h.Name)}
		switch d := moves.GetDrain(rd, h.ID); {
		case d == nil || !h.Disabled: // the host is back in service
			continue
		case d.Status == moves.DrainIncomplete:
			p.what, p.since = because("The drain of host "+h.Name+" is incomplete", d.Reason), d.EndedAt
		case d.Active() && now.Sub(d.StartedAt) > maxDrainTime:
			p.what, p.since = "The drain of host "+h.Name+" does not end", d.StartedAt
		default:
			continue
		}
		all = append(all, p)
	}
	return all
}

func ofRebalancer(rd state.Reader, _ structs.Time) (all []problem) {
	for _, z := range moves.GetRebalance(rd).Zones {
		if maintenance.Stopped(&z) {
			all = append(all, problem{key: key{rebalancerStopped, "", z.Name}, next: command("rebalance status"),
				what: because("Failed moves have stopped the rebalancer in zone "+z.Name, z.LastError)})
		}
	}
	return all
}
