package objects

import (
	"iter"

	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Limits are the quotas. A negative one is no limit. Each version, delete marker, upload and part counts as an
// object, and an object that was uploaded in parts counts as that many.
// Large records count as more: see Properties.Excess.
type Limits struct {
	ClusterObjects int64 `codec:"co"`
	Buckets        int64 `codec:"b"` // this and the following are for each project
	Objects        int64 `codec:"o"`
	Bytes          int64 `codec:"s"`
}

// Amount is a usage, or a change of it.
type Amount struct {
	Objects int64 `codec:"o"`
	Bytes   int64 `codec:"s"`
}

// Minus returns the difference.
func (a Amount) Minus(b Amount) Amount { return Amount{a.Objects - b.Objects, a.Bytes - b.Bytes} }

type usage struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"` // Everyone for the cluster
	Used      Amount            `codec:"u"`
}

var usageTable = state.NewTable("object_usages", func(u *usage) []string { return []string{string(u.ProjectID)} })

// Usage returns what the buckets of a project hold, or with Everyone all buckets.
func Usage(r state.Reader, project structs.ProjectID) Amount {
	if u := usageTable.Get(r, string(project)); u != nil {
		return u.Used
	}
	return Amount{}
}

// Usages iterates over the projects whose buckets hold something.
func Usages(r state.Reader) iter.Seq2[structs.ProjectID, Amount] {
	return func(yield func(structs.ProjectID, Amount) bool) {
		for u := range usageTable.All(r) {
			if u.ProjectID != Everyone && !yield(u.ProjectID, u.Used) {
				return
			}
		}
	}
}

func exceeded(whose string, limit int64, what string) error {
	return Refuse(structs.KindQuota, "QuotaExceeded", "The %s can have %d %s.", whose, limit, what)
}

// Check returns KindQuota if a project's usage cannot grow by more. What does not grow may be above its limit.
func (l Limits) Check(r state.Reader, project structs.ProjectID, more Amount) error {
	over := func(used, more, limit int64) bool { return more > 0 && limit >= 0 && used+more > limit }
	switch used := Usage(r, project); {
	case over(used.Bytes, more.Bytes, l.Bytes):
		return exceeded("project", l.Bytes, "bytes in its buckets")
	case over(used.Objects, more.Objects, l.Objects):
		return exceeded("project", l.Objects, "objects and parts")
	case over(Usage(r, Everyone).Objects, more.Objects, l.ClusterObjects):
		return exceeded("cluster", l.ClusterObjects, "objects and parts")
	}
	return nil
}

func (l Limits) charge(tx *state.Txn, project structs.ProjectID, more Amount) error {
	if err := l.Check(tx, project, more); err != nil {
		return err
	}
	refund(tx, project, Amount{}.Minus(more))
	return nil
}

func refund(tx *state.Txn, project structs.ProjectID, less Amount) {
	for _, p := range []structs.ProjectID{project, Everyone} {
		if used := Usage(tx, p).Minus(less); used == (Amount{}) {
			usageTable.Delete(tx, string(p))
		} else {
			usageTable.Put(tx, &usage{ProjectID: p, Used: used})
		}
	}
}
