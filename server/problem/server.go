package problem

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

// maxRegionLag is how long a region may lack the newest identities.
const maxRegionLag = 10 * time.Minute

var listPeers = command("operator raft list-peers")

// ofServers asks each server, because only that knows its health, duties and certificates.
func (f *Finder) ofServers(ctx context.Context) (all []problem, _ time.Duration, _ error) {
	// This waits for the end of an ordinary election, during which all servers call themselves unhealthy.
	if !f.leaderAnswers(ctx) {
		all = append(all, noLeader(0))
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, p := range f.core.Survey(ctx) {
		if p.Answer == nil {
			name := f.nameOf(p.Peer)
			what := "Server " + name + " does not answer"
			if p.Successor != "" {
				what += fmt.Sprintf(": the server at %s has the id %s, not %s", p.Addr, p.Successor, p.ID)
			}
			all = append(all, problem{key: key{serverDown, "", name}, next: listPeers, what: what})
			continue
		}
		all = append(all, f.ofServer(p.Answer)...)
	}
	return all, 0, nil
}

func (f *Finder) leaderAnswers(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	_, err := f.core.Read(ctx)
	return err == nil
}

func noLeader(since structs.Time) problem {
	return problem{key: key{notChecked, "", "state"}, since: since, next: listPeers,
		what: "No leader answers, so this list may be out of date"}
}

// nameOf returns the name that gossip has for a server, or else its address.
func (f *Finder) nameOf(p nomadlike.Peer) string {
	for _, m := range f.core.Members() {
		if m.Tags["id"] == string(p.ID) {
			return m.Name
		}
	}
	return p.Addr
}

func (f *Finder) ofServer(s *structs.ServerIdentity) (all []problem) {
	name := cmp.Or(s.Name, s.Addr)
	if s.Problem != "" {
		all = append(all, problem{key: key{serverUnhealthy, "", name}, next: listPeers,
			what: because("Server "+name+" cannot work", s.Problem)})
	}
	if space := (diskspace.Space{Total: s.DiskTotal, Free: s.DiskFree}); space.NearlyFull() || s.ShortOfSpace {
		all = append(all, problem{key: key{diskFull, "", name}, what: describeSpace(name, space, s.ShortOfSpace),
			next: command("image list")})
	}
	if s.ClockStep != 0 {
		all = append(all, problem{key: key{clockJumped, "", name}, what: describeStep(name, s),
			next: command("operator accept-clock")})
	}
	toLog := command("monitor")
	if s.ID != f.core.Cluster().ServerID { // monitor needs the address of that server
		toLog = command("server members")
	}
	for _, d := range s.FailingDuties {
		all = append(all, problem{key: key{dutyFailing, "", name + "/" + d.Name}, next: toLog,
			what: because("Duty "+d.Name+" fails on server "+name, d.Error)})
	}
	for _, c := range s.Expiring {
		role, agent := "server", name
		next := command("server members")
		if c.Host != "" {
			if instances.HostByName(f.core.Stale(), c.Host) == nil { // its last report outlasts a deleted host
				continue
			}
			role, agent = "host", c.Host
			next = command("host status", c.Host)
		}
		verb := "expires"
		if c.Expires <= now() {
			verb = "has expired"
		}
		what := fmt.Sprintf("The %s certificate of %s %s %s at %s", c.Use, role, agent, verb,
			c.Expires.Time().UTC().Format(time.RFC3339))
		all = append(all, problem{key: key{certificateExpires, "", agent + "/" + c.Use}, since: c.Since, next: next,
			what: because(what, c.File)})
	}
	return all
}

func describeSpace(name string, space diskspace.Space, short bool) string {
	effect := fmt.Sprintf("It stores no images, objects or backups below %d MiB", space.Reserve()>>20)
	if short {
		effect = "It has room only for logins and deletions"
	}
	return fmt.Sprintf("The data directory of server %s has %d MiB free. %s: delete some data, or enlarge the disk",
		name, space.Free>>20, effect)
}

func describeStep(name string, s *structs.ServerIdentity) string {
	step := s.ClockStep.Abs().Round(time.Minute)
	cause := fmt.Sprintf("sees a gap of %s in time, as after an outage, a restore or a jump of its clock", step)
	if s.ClockStep < 0 {
		cause = fmt.Sprintf("sees a time that is %s before the last one that it knows", step)
	}
	return fmt.Sprintf("Server %s %s. Its clock shows %s. It deletes nothing by time for another %s: "+
		"set the clock right, or accept it if it is right", name, cause, s.Clock.Time().Format(time.RFC3339),
		s.ClockHold.Round(time.Minute))
}

func (f *Finder) ofRegions(ctx context.Context) (all []problem, _ time.Duration, _ error) {
	own := f.core.Cluster().Region
	for _, r := range f.opts.Regions(ctx) {
		p := problem{key: key{subject: r.Name}, next: command("region list")}
		switch {
		case r.Err != nil && r.Name != own: // ofServers reports the own region
			p.kind, p.what = regionDown, "Region "+r.Name+" does not answer"
		case r.Hold != "":
			p.kind, p.what = regionHeld, because("Region "+r.Name+" copies no identities", r.Hold)
		case r.Lag > maxRegionLag:
			p.kind, p.what = regionBehind, "Region "+r.Name+" may lack changes of users and projects"
			p.since = now().Add(-r.Lag)
		default:
			continue
		}
		all = append(all, p)
	}
	return all, 0, nil
}
