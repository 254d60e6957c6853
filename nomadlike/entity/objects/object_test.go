package objects

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm/fsmtest"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// requireCounts compares the references and the usage with the records of a bucket.
func requireCounts(t *rapid.T, r state.Reader, b *Bucket, l Limits) {
	var used Amount
	references, counted := map[BlobID]int{}, map[BlobID]int{}
	add := func(a Amount, pieces ...Piece) {
		used = Amount{used.Objects + a.Objects, used.Bytes + a.Bytes}
		for _, p := range pieces {
			references[p.Blob]++
		}
	}
	for o := range objectTable.All(r) {
		add(o.Amount(), o.Pieces...)
	}
	var markers int64 // may exceed the quota
	for o := range versionTable.All(r) {
		add(o.Amount(), o.Pieces...)
		if o.Marker {
			markers++
		}
	}
	for u := range uploadTable.All(r) {
		add(u.amount())
	}
	for p := range partTable.All(r) {
		add(p.Amount(), p.piece())
	}
	for blob := range blobTable.All(r) {
		counted[blob.ID] = blob.References
	}
	require.Equal(t, references, counted)
	require.Equal(t, []Amount{used, used}, []Amount{Usage(r, b.ProjectID), Usage(r, Everyone)})
	require.True(t, used.Objects-markers <= l.Objects && used.Bytes <= l.Bytes, used)
}

// Many of the commands are refused, for a quota, a condition or a missing record.
func TestCountsFollowTheRecords(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m, l := fsmtest.New(), Limits{ClusterObjects: -1, Buckets: -1, Objects: 12, Bytes: 25}
		b, session := &Bucket{Name: "b", ID: "id", ProjectID: "p"}, NewSessionID(m.Store.Snapshot(), 1)
		require.NoError(t, fsmtest.Propose(m, settings.FormatRaise,
			&settings.FormatRaiseRequest{Format: fsm.FormatCurrent}))
		require.NoError(t, fsmtest.Propose(m, SessionOpen, &Session{ID: session}))
		draw := func(below int) int { return rapid.IntRange(0, below-1).Draw(t, "") }
		var pieces []Piece
		piece := func() (p Piece, fresh bool) { // a new one, or an earlier one, which may be gone
			i := draw(len(pieces) + 1)
			if fresh = i == len(pieces) || draw(2) == 0; fresh {
				i = len(pieces)
				pieces = append(pieces, Piece{Blob: NewBlobID(session, uint64(i)), Size: int64(1 + draw(5))})
			}
			return pieces[i], fresh
		}
		for range 60 {
			r, key, number := m.Store.Snapshot(), fmt.Sprint(draw(3)), 1+draw(3)
			ref, condition := UploadRef{b.Ref(), key, key}, Condition{Absent: draw(4) == 0}
			properties := Properties{Tags: []Pair{{"k", strings.Repeat("v", draw(3)*recordUnit)}}}
			b := cmp.Or(GetBucket(r, b.Name), b)
			versions := []string{""}
			for o := range VersionsFrom(r, b, key) {
				versions = append(versions, b.VersionOf(o))
			}
			version := versions[draw(len(versions))]
			o, u := GetVersion(r, b, key, version), GetUpload(r, b, key, key)
			switch p, fresh := piece(); {
			case GetBucket(r, b.Name) == nil:
				require.NoError(t, fsmtest.Propose(m, BucketCreate, &BucketCreateRequest{*b, l}))
			case draw(20) == 0:
				_ = fsmtest.Propose(m, BucketDelete, new(b.Ref()))
			case draw(15) == 14:
				changed := *b
				changed.Versioning = []Versioning{VersioningEnabled, VersioningSuspended}[draw(2)]
				require.NoError(t, fsmtest.Propose(m, BucketUpdate, &changed))
			case draw(4) == 0:
				_ = fsmtest.Propose(m, Put, &PutRequest{Bucket: b.Ref(), Fresh: fresh, If: condition, Limits: l,
					Object: Object{Properties: properties, Key: key, Size: p.Size, Pieces: []Piece{p}}})
			case o != nil && draw(3) == 0:
				_ = fsmtest.Propose(m, Update, &UpdateRequest{properties, b.Ref(), key, o.ModifyIndex, l, version})
			case draw(3) == 0:
				_ = fsmtest.Propose(m, Delete, &DeleteRequest{Bucket: b.Ref(), Now: 1, Limits: &l,
					Objects: []Deletion{{key, condition, version}}})
			case u == nil:
				_ = fsmtest.Propose(m, UploadCreate, &UploadCreateRequest{b.Ref(),
					Upload{Properties: properties, Key: key, ID: key}, l})
			case draw(3) > 0:
				_ = fsmtest.Propose(m, PartPut, &PartRequest{ref, Part{Number: number, Blob: p.Blob, Size: p.Size},
					fresh, l})
			case draw(3) > 0:
				_ = fsmtest.Propose(m, UploadComplete, &CompleteRequest{Upload: ref, Index: u.ModifyIndex,
					Numbers: slices.Compact([]int{1, number}), If: condition})
			default:
				_ = fsmtest.Propose(m, UploadAbort, &ref)
			}
			requireCounts(t, m.Store.Snapshot(), b, l)
		}
		require.Equal(t, m.Bytes(t), m.Replay(t))
	})
}

// A project must not grow without limit by writing and deleting one key in turn. While versioning is suspended,
// each write replaces the hidden null version. While it is enabled, each deletion adds a marker.
func TestHiddenVersionGivesNoRoomAboveTheQuota(t *testing.T) {
	t.Parallel()
	m, l := fsmtest.New(), Limits{ClusterObjects: -1, Buckets: -1, Objects: 2, Bytes: -1}
	b := Bucket{Name: "b", ID: "id", ProjectID: "p"}
	raise := &settings.FormatRaiseRequest{Format: fsm.FormatCurrent}
	require.NoError(t, fsmtest.Propose(m, settings.FormatRaise, raise))
	require.NoError(t, fsmtest.Propose(m, BucketCreate, &BucketCreateRequest{b, l}))
	setVersioning := func(v Versioning) {
		changed := *GetBucket(m.Store.Snapshot(), b.Name)
		changed.Versioning = v
		require.NoError(t, fsmtest.Propose(m, BucketUpdate, &changed))
	}
	putAndHide := func() error {
		setVersioning(VersioningSuspended)
		put := &PutRequest{Bucket: b.Ref(), Object: Object{Key: "k"}, Limits: l}
		if err := fsmtest.Propose(m, Put, put); err != nil {
			return err
		}
		setVersioning(VersioningEnabled)
		return fsmtest.Propose(m, Delete, &DeleteRequest{Bucket: b.Ref(), Now: 1, Limits: &l,
			Objects: []Deletion{{Key: "k"}}})
	}

	require.NoError(t, putAndHide())
	require.NoError(t, putAndHide(), "a project that is just full can replace and delete")
	require.ErrorContains(t, putAndHide(), "objects and parts")
	require.Equal(t, Amount{Objects: 3}, Usage(m.Store.Snapshot(), b.ProjectID))
}
