package volumes

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// PathKind names the way from a guest to the data of its volume, the fastest first.
type PathKind string

// Values of PathKind.
const (
	PathDirect PathKind = "direct" // the guest's hypervisor has the files, which the store has lent it
	PathLocal  PathKind = "local"  // by NBD to a copy on the guest's host
	PathRemote PathKind = "remote" // by NBD to another host
	PathShared PathKind = "shared" // by NBD to a daemon that reaches a shared store
)

// Path is the way to the data of a volume. It is also the answer of Client.VolumePath.
type Path struct {
	Kind PathKind `codec:"k"`
	// Why says why it is no faster one, or is changing. It names neither hosts nor files, which Detail may.
	Why    string `codec:"w,omitempty"`
	Detail string `codec:"d,omitempty"`
}

// PathRequest is the message of Client.VolumePath.
type PathRequest struct {
	HostID   structs.HostID   `codec:"h"`
	VolumeID structs.VolumeID `codec:"v"`
	Store    string           `codec:"s"`
}

// Path returns the path of a volume, which has no kind without a guest. PathDirect means only that the host may lend
// the files; it knows whether it has.
func (v *Volume) Path(r state.Reader, now structs.Time) Path {
	remote := func(h structs.HostID) bool { return !slices.Contains(v.InSync(), h) }
	switch {
	case len(v.Hosts) == 0:
		return Path{}
	case v.Shared != "":
		return Path{Kind: PathShared}
	case v.Following != "":
		return Path{Kind: PathRemote, Why: "its data is on the way to its guest's host"}
	case v.apart():
		return Path{Kind: PathRemote, Why: v.whyApart(r, now)}
	case slices.ContainsFunc(v.Hosts, remote) && v.Multiattach:
		return Path{Kind: PathRemote, Why: "its data does not follow its guests: it has multiattach"}
	case slices.ContainsFunc(v.Hosts, remote):
		return Path{Kind: PathRemote, Why: "its guest is moving, or the copy on its host is being built"}
	}
	if why := v.whyNotLent(r); why != "" {
		return Path{Kind: PathLocal, Why: why}
	}
	return Path{Kind: PathDirect}
}

// whyApart says when the data of a volume will follow its guest, or why not.
func (v *Volume) whyApart(r state.Reader, now structs.Time) string {
	if _, why := v.planFollow(r, max(now, v.FollowAt)); why != "" {
		return "its data does not follow its guest: " + why
	}
	if v.FollowAt > now {
		return "its data follows its guest from " + v.FollowAt.Time().UTC().Format(time.RFC3339)
	}
	return "its data waits for other copies to end, or for its guest's host to be enabled and upgraded"
}

// whyNotLent says why the store must keep the files of a volume, or returns "".
func (v *Volume) whyNotLent(r state.Reader) string {
	switch {
	case len(v.Copies) != 1:
		return "it has several copies"
	case len(v.Hosts) != 1 || v.Multiattach:
		return "several hosts may use it"
	case !v.IsDirect(r):
		return "its type lacks " + SpecDirect
	case !settings.Reached(r, fsm.FormatLocality):
		return "not all servers are upgraded"
	case v.GroupID != "": // the pause for taking it back would wait for the volumes that a group snapshot holds
		return "it is in a group"
	case !v.Idle():
		return "it has work under way"
	case v.hasBackups(r): // only an engine notes what the next increment must read
		return "it has backups of the Block Storage API"
	}
	for a := range VolumeAttachments(r, v.ID) {
		switch {
		case a.Disk == nil:
		case a.ReadOnly || a.Disk.CDROM:
			return "it is read-only"
		case a.Disk.Bus != "" && a.Disk.Bus != "virtio":
			return "its bus is " + a.Disk.Bus + ", not virtio"
		}
	}
	return ""
}

// IsDirect reports whether the type of the volume has SpecDirect.
func (v *Volume) IsDirect(r state.Reader) bool { return GetType(r, v.TypeID).direct() }

func (t *Type) direct() bool { return t.ExtraSpecs[SpecDirect] == specTrue }

func (v *Volume) hasBackups(r state.Reader) bool {
	return backupTable.First(r, "volume", string(v.ID)) != nil
}

// borrower returns the instance on a host to which that may lend the files of a volume, or "".
func (v *Volume) borrower(r state.Reader, host structs.HostID) structs.InstanceID {
	if v.Engine != host || v.CopyOn(host) == nil || !slices.Contains(v.Hosts, host) || v.whyNotLent(r) != "" {
		return ""
	}
	for a := range VolumeAttachments(r, v.ID) {
		if a.Disk != nil {
			return a.InstanceID
		}
	}
	return ""
}

// engineMayMove reports whether soleEngine has a choice, so that a change of the volume needs route.
func (v *Volume) engineMayMove(r state.Reader) bool {
	return v.apart() && len(v.Copies) == 1 && settings.Reached(r, fsm.FormatLocality)
}

// soleEngine returns the host for the engine of a volume with one copy. On the host of the only guest it saves a
// daemon. But only an engine beside the copy notes writes for backups, and reads all data without downloading it.
func (v *Volume) soleEngine(r state.Reader, guests []structs.HostID) structs.HostID {
	holder := v.Copies[0].HostID
	if len(guests) != 1 || v.Multiattach || guests[0] == holder {
		return holder
	}
	guest := guests[0]
	bothUp := reachable(r, guest, v.Store) && reachable(r, holder, v.Store)
	switch {
	case v.Engine == guest && !bothUp: // only an agent may be gone, and a new engine would need both
		return guest
	case !bothUp, !GetStore(r, holder, v.Store).Replicates, !GetStore(r, guest, v.Store).Replicates, v.hasBackups(r):
		return holder
	case v.GroupID != "": // a hold restarts the engine, and must end without servers, by which hosts find each other
		return holder
	case len(v.Jobs) > 0 && (v.Jobs[0].Copies() || v.Engine != guest): // a job that has begun there ends there
		return holder
	}
	return guest
}
