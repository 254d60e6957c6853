package target

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Writer identifies the cloud that writes to a target.
type Writer struct {
	Cluster string `json:"cluster"`
	// RestoredAt is when the cloud last took its targets over after a restore, or zero.
	RestoredAt time.Time `json:"restored_at,omitzero"`
}

// Writer returns the cloud that writes to the target, or nil if there is none.
func (t *Target) Writer(ctx context.Context) (*Writer, error) {
	text, err := t.store.read(ctx, writerName, nil, maxSmallFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil && !errors.Is(err, errTooLarge) {
		return nil, t.failure(ctx, "read "+writerName, err)
	}
	w := &Writer{}
	if json.Unmarshal(text, w) != nil || w.Cluster == "" {
		return nil, t.errorf(structs.KindConflict, "has a damaged file %s: delete it if no other cloud writes to the "+
			"target", writerName)
	}
	return w, nil
}

// Claim makes w the writer of a target that has none, or whose writer is the same cluster with an earlier
// RestoredAt. Any other writer is a KindConflict. Call Claim before each run that writes: it also creates the key
// of an unused target, and repairs the key's files.
func (t *Target) Claim(ctx context.Context, w Writer) error {
	if err := t.checkWritable(); err != nil {
		return err
	}
	if w.Cluster == "" {
		return t.errorf(structs.KindInvalid, "needs the id of the cluster that writes")
	}
	if err := t.ensureKey(ctx); err != nil {
		return err
	}
	if err := t.becomeWriter(ctx, w); err != nil {
		return err
	}
	if err := t.repairKey(ctx); !structs.IsKind(err, structs.KindNoCapacity) { // a full target needs its prunes
		return err
	}
	return nil
}

func (t *Target) becomeWriter(ctx context.Context, w Writer) error {
	w.RestoredAt = w.RestoredAt.UTC()
	own, err := json.Marshal(w)
	if err != nil {
		return err
	}
	own = append(own, '\n')
	current, err := t.Writer(ctx)
	if current == nil && err == nil {
		if err := t.store.create(ctx, writerName, own); err != nil && !errors.Is(err, fs.ErrExist) {
			return t.failure(ctx, "create "+writerName, err)
		}
		current, err = t.Writer(ctx)
	}
	switch {
	case err != nil:
		return err
	case current == nil:
		return t.errorf(structs.KindUnavailable, "does not show its new file %s yet", writerName)
	case current.Cluster != w.Cluster:
		return t.otherCluster(current)
	case current.RestoredAt.After(w.RestoredAt):
		return t.errorf(structs.KindConflict, "is written by a copy of this cluster that was restored at %s: if "+
			"this is the real cloud, stop that copy and run `kilonova operator take-over`, or else set "+
			"read_only = true", current.RestoredAt.UTC().Format(time.RFC3339))
	case current.RestoredAt.Before(w.RestoredAt):
		return t.failure(ctx, "write "+writerName, t.store.write(ctx, writerName, own))
	}
	return nil
}

// CheckCluster returns KindConflict if the target is known to be written by another cluster. It changes nothing.
func (t *Target) CheckCluster(ctx context.Context, cluster string) error {
	current, _ := t.Writer(ctx) // a target that cannot be read has no known writer
	if current != nil && current.Cluster != cluster {
		return t.otherCluster(current)
	}
	return nil
}

func (t *Target) otherCluster(current *Writer) error {
	return t.errorf(structs.KindConflict, "is written by the cluster %.64q, so this cloud only reads it: "+
		"unless you are about to restore that cluster here, set read_only = true or use another target",
		current.Cluster)
}
