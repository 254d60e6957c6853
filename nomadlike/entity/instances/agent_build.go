package instances

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// maxAgentBuilds bounds the work for each request of a guest for its data.
const maxAgentBuilds = 200

// AgentBuild is a download of a guest agent, for the guests with one hypervisor, system and architecture.
type AgentBuild struct {
	ID           int64  `codec:"id"`
	Hypervisor   string `codec:"hv"`
	OS           string `codec:"os"`
	Architecture string `codec:"arch"`
	Version      string `codec:"v"`
	URL          string `codec:"url"`
	MD5          string `codec:"md5"`
}

// agentBuilds is the only record of its table.
type agentBuilds struct {
	structs.Meta
	Builds []AgentBuild `codec:"b"`
	LastID int64        `codec:"last"`
}

const agentBuildsKey = "all"

var agentBuildTable = state.NewTable("agent_builds", func(*agentBuilds) []string { return []string{agentBuildsKey} })

func copyAgentBuilds(r state.Reader) *agentBuilds {
	if v := agentBuildTable.Get(r, agentBuildsKey); v != nil {
		return &agentBuilds{Builds: slices.Clone(v.Builds), LastID: v.LastID}
	}
	return &agentBuilds{}
}

// AgentBuilds returns a copy of all builds, the oldest first.
func AgentBuilds(r state.Reader) []AgentBuild { return copyAgentBuilds(r).Builds }

// AgentBuildOf returns the build for an instance's host and image, or nil. Letter case does not count, and
// QEMU and KVM are one hypervisor.
func AgentBuildOf(r state.Reader, ins *Instance) *AgentBuild {
	h := GetHost(r, ins.HostID)
	if h == nil {
		return nil
	}
	want := AgentBuild{Hypervisor: h.HypervisorType, OS: cmp.Or(ins.ImageProps["os_type"], "linux"),
		Architecture: cmp.Or(ins.ImageProps["hw_architecture"], ins.ImageProps["architecture"])}
	if want.Architecture == "" && len(h.Architectures) > 0 {
		want.Architecture = h.Architectures[0]
	}
	all := AgentBuilds(r)
	if i := slices.IndexFunc(all, want.sameGuests); i >= 0 {
		return &all[i]
	}
	return nil
}

// IsFor reports whether the build is for a hypervisor, by the rules of AgentBuildOf.
func (b AgentBuild) IsFor(hypervisor string) bool {
	plain := func(name string) string { return strings.Replace(strings.ToLower(name), "kvm", "qemu", 1) }
	return plain(b.Hypervisor) == plain(hypervisor)
}

func (b AgentBuild) sameGuests(o AgentBuild) bool {
	return b.IsFor(o.Hypervisor) && strings.EqualFold(b.OS, o.OS) && strings.EqualFold(b.Architecture, o.Architecture)
}

// AgentBuildCreate adds a build and gives it an id. A second one for the same guests is KindConflict.
var AgentBuildCreate = fsm.RegisterOnce(850, "agent-build-create",
	func(tx *state.Txn, r *AgentBuild) (*AgentBuild, error) {
		all := copyAgentBuilds(tx)
		if slices.ContainsFunc(all.Builds, r.sameGuests) {
			return nil, structs.Errorf(structs.KindConflict, "Agent-build with hypervisor %s os %s architecture %s "+
				"exists.", r.Hypervisor, r.OS, r.Architecture)
		}
		if len(all.Builds) >= maxAgentBuilds {
			return nil, structs.Errorf(structs.KindInvalid, "There can be at most %d agent-builds.", maxAgentBuilds)
		}
		all.LastID++
		r.ID = all.LastID
		all.Builds = append(all.Builds, *r)
		agentBuildTable.Put(tx, all)
		return r, nil
	})

// AgentBuildUpdate sets Version, URL and MD5 of the build with the request's ID.
var AgentBuildUpdate = fsm.RegisterOnce(851, "agent-build-update",
	func(tx *state.Txn, r *AgentBuild) (fsm.None, error) {
		return fsm.None{}, changeAgentBuild(tx, r.ID, func(all *agentBuilds, i int) {
			b := &all.Builds[i]
			b.Version, b.URL, b.MD5 = r.Version, r.URL, r.MD5
		})
	})

// AgentBuildDelete removes the build with the request's ID.
var AgentBuildDelete = fsm.RegisterOnce(852, "agent-build-delete",
	func(tx *state.Txn, r *AgentBuild) (fsm.None, error) {
		return fsm.None{}, changeAgentBuild(tx, r.ID, func(all *agentBuilds, i int) {
			all.Builds = slices.Delete(all.Builds, i, i+1)
		})
	})

func changeAgentBuild(tx *state.Txn, id int64, change func(all *agentBuilds, i int)) error {
	all := copyAgentBuilds(tx)
	i := slices.IndexFunc(all.Builds, func(b AgentBuild) bool { return b.ID == id })
	if i < 0 {
		return structs.Errorf(structs.KindNotFound, "No agent-build associated with id %d.", id)
	}
	change(all, i)
	agentBuildTable.Put(tx, all)
	return nil
}
