package federation

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/internal/wait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

const (
	// compareAfter is the life of a stream. The next comparison undoes what this region has counted by itself.
	compareAfter = 10 * time.Minute
	// agePause is the longest time between two entries that record the age of a copy without changes.
	agePause = 10 * time.Second
	// maxLost limits the lines about the changes that a former authority loses.
	maxLost = 1000
)

var errRestart = errors.New("the stream begins again")

// follow copies the shared tables from the source until that changes.
func (f *Federation) follow(ctx context.Context, l duty.Lead) error {
	source := f.source()
	if source == "" {
		return nil
	}
	server, err := f.Reach(ctx, source)
	if down := new(DownError); errors.As(err, &down) {
		return errors.Join(err, down.Cause)
	} else if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		for began := time.Now(); ctx.Err() == nil && f.source() == source && time.Since(began) < compareAfter; {
			wait.Sleep(ctx, repeatPause)
		}
		return errRestart
	})
	guarded := func(work func() error) { g.Go(func() error { return duty.Guard(ctx, work) }) }
	guarded(func() error {
		s, err := f.pool.OpenStream(server.verified(ctx), server.addr, "Region.Identities")
		if err != nil {
			return err
		}
		defer s.Close()
		compared := l.Stale()
		wasCopy := regions.Followed(compared) != ""
		if err := s.Send(&fromCopy{Sums: sumsOf(compared)}); err != nil {
			return err
		}
		if !f.cfg.Keystone {
			guarded(func() error { return sendRevocations(ctx, l, s) })
		}
		for {
			if err := f.takeChange(ctx, l, s, source, wasCopy); err != nil {
				return err
			}
			duty.Report(ctx, copySubject, nil) // the round lasts as long as the stream
		}
	})
	if err := g.Wait(); !errors.Is(err, errRestart) {
		return err
	}
	return nil
}

func sumsOf(st state.Reader) (list [][]byte) {
	var own sums
	for _, table := range regions.GetFederation(st).Shared() {
		for row := range state.Rows(st, table) {
			own.add(row)
		}
	}
	for i := range own {
		list = append(list, own[i][:])
	}
	return list
}

// sendRevocations sends all revocations, and then each new one. The source ignores those that it has.
func sendRevocations(ctx context.Context, l duty.Lead, s rpc.Stream) error {
	var seen state.RowFollower
	for {
		var fresh []identities.Revocation
		ws := state.NewWatchSet()
		for row := range seen.Changes(l.Stale().Watching(ws), regions.Revocations) {
			_, _ = row.Rewritten(func(entity any) error { // it is this program's own row
				fresh = append(fresh, *entity.(*identities.Revocation))
				return nil
			})
		}
		for part := range slices.Chunk(fresh, 1000) {
			if err := s.Send(&fromCopy{Revocations: part}); err != nil {
				return err
			}
		}
		if err := ws.Wait(ctx); err != nil {
			return err
		}
	}
}

// receiveChange returns all parts of the next change as one.
func receiveChange(s rpc.Stream) (*fromOriginal, error) {
	var received [][]state.Row
	var m fromOriginal
	for !m.Last {
		m = fromOriginal{}
		if err := s.Recv(&m); err != nil {
			return nil, err
		}
		received = append(received, m.Rows)
	}
	m.Rows = slices.Concat(received...)
	return &m, nil
}

// takeChange receives one change and commits it. wasCopy says that this region followed another when s began.
func (f *Federation) takeChange(ctx context.Context, l duty.Lead, s rpc.Stream, source string, wasCopy bool) error {
	m, err := receiveChange(s)
	if err != nil {
		return err
	}
	st, at := l.Stale(), now()
	if wasCopy && regions.Followed(st) == "" { // only a new comparison finds what it has written since its promotion
		return errRestart
	}
	rows, err := f.checkChange(ctx, l, st, m)
	if err != nil {
		return err
	}
	pause := agePause
	if f.cfg.MaxAge > 0 {
		pause = min(pause, f.cfg.MaxAge/4)
	}
	if len(rows) == 0 && regions.GetHold(st) == nil && at.Sub(regions.CopiedAt(st)).Abs() < pause {
		return nil
	}
	all, change := parts(rows), nomadlike.NewHexID()
	for i, part := range all {
		req := &regions.ReplicateRequest{Change: change, Number: i, Rows: part}
		if i == len(all)-1 {
			req.At = at
		}
		if _, err := regions.Replicate.Propose(ctx, l, req); err != nil {
			return err
		}
	}
	if regions.GetFederation(st).Version.Authority == f.cfg.Region {
		f.logLost(st, "another region was promoted, its identities have replaced those of this one", source, rows)
	} else if regions.GetHold(st) != nil {
		f.logLost(st, "the hold has ended, other identities have replaced those of this region", source, rows)
	}
	for _, p := range deletedBy(st, rows) {
		f.logger.Warn("project deleted by another region", "project", p.ID, "name", p.Name, "from", source)
		if f.cfg.ProjectDeleted != nil {
			f.cfg.ProjectDeleted(st, p.ID)
		}
	}
	return nil
}

// changesOf returns the rows that st must write to equal the source, which has no others in the buckets. Tables
// that this program does not know are left out. It overwrites received.
func changesOf(st state.Reader, received []state.Row, buckets []byte) (rows []state.Row, err error) {
	shared, format := regions.GetFederation(st).Shared(), settings.GetClusterSettings(st).Format
	kept, rows := make(map[string]bool, len(received)), received[:0]
	for _, row := range received {
		if !slices.Contains(shared, row.Table) {
			continue
		}
		if row, err = row.Rewritten(func(entity any) error { return fsm.FitEntity(format, entity) }); err != nil {
			return nil, err
		}
		if kept[keyOf(row)] = true; !bytes.Equal(row.In(st), row.Value) {
			rows = append(rows, row)
		}
	}
	if len(buckets) > 0 {
		for _, table := range shared {
			for row := range state.Rows(st, table) {
				if !kept[keyOf(row)] && slices.Contains(buckets, bucketOf(row)) {
					rows = append(rows, state.Row{Table: table, ID: row.ID})
				}
			}
		}
	}
	return slices.DeleteFunc(rows, func(row state.Row) bool {
		return row.Table == regions.Revocations && len(row.Value) == 0
	}), nil
}

// logLost lists how this region's tables st differed from those that have replaced them.
func (f *Federation) logLost(st state.Reader, event, source string, rows []state.Row) {
	f.logger.Warn(event, "from", source, "differences", len(rows))
	for _, row := range rows[:min(len(rows), maxLost)] {
		effect := "replaced"
		if len(row.Value) == 0 {
			effect = "removed"
		} else if len(row.In(st)) == 0 {
			effect = "added"
		}
		f.logger.Warn("record "+effect, "table", row.Table, "id", strings.Join(row.ID, "/"))
	}
}
