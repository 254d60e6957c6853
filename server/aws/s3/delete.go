package s3

import (
	"cmp"
	"context"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// deletionsAtOnce keeps a request with the longest keys within one log entry.
const deletionsAtOnce = 250

var errMarkerQuota = objects.Refuse(structs.KindQuota, "QuotaExceeded",
	"The key has no object, and the quota of objects has no room for a further delete marker.")

// Deleted is the result of one deletion.
type Deleted struct {
	Err    error
	Marker string // the version of the delete marker that was added or removed, or ""
}

// Delete removes objects or versions, and returns a result for each. A missing one is no error, unless it has a
// condition. After an error of the cluster, some may be deleted.
func (s *Service) Delete(ctx context.Context, c policy.Caller, bucket string, all []objects.Deletion) ([]Deleted,
	error) {
	r, b, err := s.bucket(ctx, c, Write, bucket)
	if err != nil {
		return nil, err
	}
	all = slices.Clone(all)
	for i, d := range all {
		if err := cmp.Or(checkKey(d.Key), checkVersion(b, d.Version)); err != nil {
			return nil, err
		}
		if b.Versioning == "" { // the null version is the object itself
			all[i].Version = ""
		}
	}
	if slices.ContainsFunc(all, func(d objects.Deletion) bool { return d.Version != "" }) {
		if err := authorize(r, c, Destroy, b, nil); err != nil {
			return nil, err
		}
	}
	var results []Deleted
	for some := range slices.Chunk(all, deletionsAtOnce) {
		result, err := objects.Delete.Propose(ctx, s.core, &objects.DeleteRequest{Bucket: b.Ref(), Objects: some,
			Now: s.now(), Limits: &s.Limits})
		if err != nil {
			return nil, err
		}
		results = append(results, byPosition(result, len(some))...)
	}
	return results, nil
}

func byPosition(result objects.DeleteResult, count int) []Deleted {
	all := make([]Deleted, count)
	for i, marker := range result.Markers {
		all[i].Marker = marker
	}
	for _, i := range result.Different {
		all[i].Err = objects.ErrPrecondition
	}
	for _, i := range result.Missing {
		all[i].Err = objects.ErrNoKey
	}
	for _, i := range result.OverQuota {
		all[i].Err = errMarkerQuota
	}
	return all
}
