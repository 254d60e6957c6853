package problem

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// minFreePercent is the least part of a store with volumes that must be free.
const minFreePercent = 5

func ofVolume(kind *Kind, v *volumes.Volume, what string) problem {
	id := string(v.ID)
	name := cmp.Or(*cmp.Or(v.Name, &id), id)
	return problem{key: key{kind, v.ProjectID, id}, what: "Volume " + name + " " + what,
		next: command("volume status", id)}
}

func ofVolumes(rd state.Reader, _ structs.Time) (all []problem) {
	for _, v := range volumes.Unhealthy(rd) {
		switch health := v.Health(rd); {
		case health == volumes.Lost && v.Shared != "":
			all = append(all, ofVolume(volumeLost, v, "is lost until a host can use its shared store again"))
		case health == volumes.Lost:
			all = append(all, ofVolume(volumeLost, v, "is lost: no host that is up has its data"))
		case health == volumes.InDoubt:
			all = append(all, ofVolume(volumeLost, v, "is in doubt: its copies are not verified since a restore"))
		case health == volumes.Degraded && !onlyMoves(rd, v):
			all = append(all, ofVolume(volumeDegraded, v, "is degraded: a copy is stale, or on a host that is down"))
		}
	}
	return all
}

// onlyMoves reports whether a volume has as many good copies as it will keep. The new copy of a migration is stale
// until it has the data, and the leaving one serves meanwhile.
func onlyMoves(rd state.Reader, v *volumes.Volume) bool {
	good, kept := 0, 0
	for _, c := range v.Copies {
		if s := volumes.GetStore(rd, c.HostID, v.Store); s != nil && s.DownAt == 0 && !c.Stale {
			good++
		}
		if !c.Leaving {
			kept++
		}
	}
	return good >= kept
}

func ofVolumeErrors(rd state.Reader, _ structs.Time) (all []problem) {
	for v := range volumes.Volumes(rd) {
		failed := strings.HasPrefix(string(v.Status), string(volumes.Error)) // also error_deleting and the like
		if failed && !v.Retired && !v.Health(rd).AtRisk() {
			all = append(all, ofVolume(volumeError, v, "has the status "+string(v.Status)))
		}
	}
	return all
}

func ofStores(rd state.Reader, _ structs.Time) (all []problem) {
	next := command("volume stores")
	for s := range volumes.Stores(rd) {
		withItsHost := s.DownAt != 0 && !s.Missing // ofHosts reports that
		retired := (s.Disabled || s.Missing) && s.Volumes == 0
		if s.Problem != "" && !withItsHost && !retired {
			all = append(all, problem{key: key{storeDown, "", storeName(s)}, since: s.DownAt, next: next,
				what: because("Volume store "+storeName(s)+" does not work", s.Problem)})
		}
	}
	for s := range volumes.Pools(rd) {
		if s.Volumes > 0 && s.DownAt == 0 && 100*s.FreeGiB < minFreePercent*s.TotalGiB {
			all = append(all, problem{key: key{storeFull, "", storeName(s)}, next: next,
				what: fmt.Sprintf("Volume store %s has %d of %d GiB free", storeName(s), s.FreeGiB, s.TotalGiB)})
		}
	}
	return all
}

// storeName returns the name that the Block Storage API has for a store.
func storeName(s *volumes.Store) string { return s.Host + "@" + s.Name }

func (f *Finder) ofObjects(ctx context.Context) (all []problem, work time.Duration, _ error) {
	if !hasBuckets(f.core.Stale()) {
		return nil, 0, nil
	}
	began := time.Now()
	lost, err := f.opts.LostObjects(ctx)
	if err != nil || len(lost) == 0 {
		return nil, 0, err
	}
	// The problem names no key, because the access list of a bucket can hide those from readers of its project.
	buckets := map[key]int{}
	for _, o := range lost {
		buckets[key{objectsLost, o.Bucket.ProjectID, o.Bucket.Name}]++
	}
	for k, n := range buckets {
		all = append(all, problem{key: k, next: command("operator lost-objects"),
			what: fmt.Sprintf("No server has the data of %s in bucket %s; an administrator can list the keys",
				counted(n, "object"), k.subject)})
	}
	return all, time.Since(began), nil
}

func hasBuckets(rd state.Reader) bool {
	for range objects.Buckets(rd) {
		return true
	}
	return false
}
