package maintenance

import (
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/moves"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// onlyHere reports whether no other host than the drained one has all data of a volume.
func (t *turn) onlyHere(v *volumes.Volume) bool {
	return slices.Equal(v.InSync(), []structs.HostID{t.host.ID})
}

// followVolume brings the task of a volume up to date. guestsLeft says that instances have yet to move.
func (t *turn) followVolume(k *task, guestsLeft bool) {
	v := volumes.GetVolume(t.rd, structs.VolumeID(k.ID))
	if v == nil || len(v.Copies) == 0 {
		k.become(moves.Done, "")
		k.Host = ""
		return
	}
	if k.ProjectID, k.Host, k.CopyGiB = v.ProjectID, t.host.Name, v.SizeGiB; v.Name != nil {
		k.Name = *v.Name
	}
	switch {
	case !t.onlyHere(v):
		k.become(moves.Done, "")
		if v.CopyOn(t.host.ID) == nil {
			k.Moved, k.Host = moves.Live, volumes.GetStore(t.rd, v.Copies[0].HostID, v.Store).Host
		}
	case v.Migration == volumes.MigrationRunning && !t.hostIsDown():
		k.become(moves.Moving, "")
	case !t.drain.Volumes && len(v.Hosts) > 0:
		k.become(moves.Stays, "its guest stalls while the host is off; -volumes moves it")
	case !t.drain.Volumes:
		k.become(moves.Stays, "it cannot be attached while the host is off; -volumes moves it")
	case k.State == moves.Stays:
	case t.hostIsDown():
		k.become(moves.Stays, "its host is down")
	case k.State == moves.Moving:
		k.become(moves.Stays, "the migration failed")
	case t.stop != "":
		k.become(moves.Stays, t.stop)
	default: // it follows its guest
		k.ready = !guestsLeft || !slices.Contains(v.Hosts, t.host.ID)
	}
}

// moveVolume begins the migration of a volume. The next turn finds it running, and the cluster refuses a
// second one.
func (t *turn) moveVolume(ctx context.Context, p fsm.Proposer, k *task) error {
	var avoid []structs.HostID
	for h := range instances.Hosts(t.rd) {
		if h.Disabled || h.ForcedDown {
			avoid = append(avoid, h.ID)
		}
	}
	v := volumes.GetVolume(t.rd, structs.VolumeID(k.ID))
	to, err := v.Destination(t.rd, avoid)
	if err == nil {
		_, err = volumes.VolumeMigrate.Propose(ctx, p, &volumes.MigrateRequest{HostID: to,
			Action: volumes.Action{VolumeID: v.ID, RequestID: t.drain.RequestID, Now: t.now}})
	}
	return err
}
