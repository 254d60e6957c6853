package commands_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/operation"
)

// console records a token of an instance where it is.
func (w *world) console(id structs.InstanceID, hash string, expires structs.Time) error {
	t := instances.ConsoleToken{Hash: hash, InstanceID: id, CreatedAt: w.now, ExpiresAt: expires}
	if ins := instances.GetInstance(w.Store.Snapshot(), id); ins != nil {
		t.HostID = ins.HostID
	}
	_, err := instances.ConsoleTokenCreate.Propose(context.Background(), w, &instances.ConsoleTokenCreateRequest{
		Token: t})
	return err
}

// hashes are those of the tokens that there are, by their end.
func (w *world) hashes() (list []string) {
	for t := range instances.ConsoleTokens(w.Store.Snapshot()) {
		list = append(list, t.Hash)
	}
	return list
}

// A token stays until its time is over; which those are the command says, not a clock.
func TestConsoleTokensExpire(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	ids, err := w.create(2)
	require.NoError(t, err)
	require.True(t, structs.IsKind(w.console(ids[0], "early", 5), structs.KindConflict), "it has no host yet")
	w.settle()
	for i, hash := range []string{"c", "b", "a"} {
		require.NoError(t, w.console(ids[i%2], hash, structs.Time(30-10*i)))
	}
	require.NoError(t, w.console(ids[0], "a", 1000)) // again, by somebody who did not learn that it was applied
	require.Equal(t, []string{"a", "b", "c"}, w.hashes())
	require.True(t, structs.IsKind(w.console("nobody", "x", 5), structs.KindNotFound))
	require.True(t, structs.IsKind(w.console(ids[0], "", 5), structs.KindInvalid))
	expire := func(now structs.Time, limit int) {
		t.Helper()
		_, err := instances.ConsoleTokenExpire.Propose(t.Context(), w, &instances.ConsoleTokenExpireRequest{
			Now: now, Limit: limit})
		require.NoError(t, err)
	}
	expire(9, 10)
	require.Equal(t, []string{"a", "b", "c"}, w.hashes())
	expire(10, 10)
	require.Equal(t, []string{"b", "c"}, w.hashes(), "one that ends now has ended")
	expire(100, 1)
	require.Equal(t, []string{"c"}, w.hashes())
	require.Contains(t, string(w.Bytes(t)), "console_tokens")
	require.Equal(t, w.Bytes(t), w.Replay(t))
	expire(100, 1)
	require.Empty(t, w.hashes())
	require.NotContains(t, string(w.Bytes(t)), "console_tokens",
		"an older program reads the snapshot of a cluster without tokens")
	require.True(t, fsm.Repeatable(instances.ConsoleTokenCreate.Type))
	require.True(t, fsm.Repeatable(instances.ConsoleTokenExpire.Type))
}

// Of too many tokens for one instance the oldest go, those of others stay.
func TestConsoleTokensAreBounded(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	ids, err := w.create(2)
	require.NoError(t, err)
	w.settle()
	require.NoError(t, w.console(ids[1], "other", 1))
	for i := range 103 {
		w.now++
		require.NoError(t, w.console(ids[0], fmt.Sprintf("%03d", i), structs.Time(1000-i)))
	}
	have := w.hashes()
	require.Len(t, have, 101)
	require.Contains(t, have, "other")
	for i := range 103 {
		if hash := fmt.Sprintf("%03d", i); i < 3 {
			require.NotContains(t, have, hash)
		} else {
			require.Contains(t, have, hash)
		}
	}
}

// Whatever is done to an instance: it keeps its tokens while it is on their host, and no longer.
// What is done to it does not touch another's.
func TestConsoleTokensLeaveWithTheirInstance(t *testing.T) {
	t.Parallel()
	for _, k := range operation.Kinds()[1:] {
		t.Run(string(k), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 3)
			id := prepare(w, k)
			others, err := w.create(1)
			require.NoError(t, err)
			w.schedule()
			ins := instances.GetInstance(w.Store.Snapshot(), id)
			require.NoError(t, w.console(others[0], "other", 1000))
			if ins.HostID != "" {
				require.NoError(t, w.console(id, "own", 1000))
			}
			w.settle()
			now := instances.GetInstance(w.Store.Snapshot(), id)
			if now.HostID == ins.HostID && ins.HostID != "" && !now.Deleted() {
				require.Equal(t, []string{"other", "own"}, w.hashes())
			} else {
				require.Equal(t, []string{"other"}, w.hashes())
			}
			require.Equal(t, w.Bytes(t), w.Replay(t))
		})
	}
	for kind, leaves := range map[instances.OperationKind]bool{instances.OpDelete: true, instances.OpLiveMigrate: true,
		instances.OpPause: false} {
		w := newWorld(t, 2)
		id := prepare(w, kind)
		require.NoError(t, w.console(id, "own", 1000))
		w.settle()
		require.Equal(t, leaves, len(w.hashes()) == 0, "%s", kind)
	}
}

func TestConsoleTokensAreRevoked(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	ids, err := w.create(2)
	require.NoError(t, err)
	w.settle()
	for i, hash := range []string{"a", "b", "c", "d", "e"} {
		require.NoError(t, w.console(ids[i%2], hash, structs.Time(10+i)))
	}
	revoke := func(id structs.InstanceID, hash string) []string {
		t.Helper()
		_, err := instances.ConsoleTokenRevoke.Propose(t.Context(), w, &instances.ConsoleTokenRevokeRequest{
			InstanceID: id, Hash: hash})
		require.NoError(t, err)
		return w.hashes()
	}
	require.Len(t, revoke(ids[1], "a"), 5, "the token belongs to another instance")
	require.Equal(t, []string{"b", "c", "d", "e"}, revoke(ids[0], "a"))
	require.Equal(t, []string{"b", "d"}, revoke(ids[0], ""))
	require.Equal(t, w.Bytes(t), w.Replay(t))
}

// An expired token stays while its sessions may be open.
func TestConsoleTokenStaysForSessions(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	ids, err := w.create(1)
	require.NoError(t, err)
	w.settle()
	token := instances.ConsoleToken{Hash: "long", InstanceID: ids[0], ExpiresAt: 10, SessionsEndAt: 30, UserID: "u",
		ReadOnly: true, HostID: instances.GetInstance(w.Store.Snapshot(), ids[0]).HostID}
	_, err = instances.ConsoleTokenCreate.Propose(t.Context(), w, &instances.ConsoleTokenCreateRequest{Token: token})
	require.NoError(t, err)
	require.NoError(t, w.console(ids[0], "short", 20))
	expire := func(now structs.Time) []string {
		t.Helper()
		_, err := instances.ConsoleTokenExpire.Propose(t.Context(), w, &instances.ConsoleTokenExpireRequest{
			Now: now, Limit: 10})
		require.NoError(t, err)
		return w.hashes()
	}
	require.Equal(t, []string{"long"}, expire(29))
	kept := instances.GetConsoleToken(w.Store.Snapshot(), "long")
	require.True(t, kept.ReadOnly)
	require.False(t, kept.Valid(29))
	require.Equal(t, w.Bytes(t), w.Replay(t))
	require.Empty(t, expire(30))
}
