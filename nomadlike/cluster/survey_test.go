package cluster

import (
	"slices"
	"strconv"
	"testing"
	"time"
	"unicode"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testtool"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// surveyOf returns a server for each letter: healthy, of the previous release, older, sick or absent.
// Capitals are voters.
func surveyOf(letters string) (all []nomadlike.PeerStatus) {
	answers := map[rune]*structs.ServerIdentity{'h': {Format: 99}, 'p': {Format: uint32(fsm.FormatPrevious)},
		'o': {Format: uint32(fsm.FormatPrevious - 1)}, 's': {Format: 99, Problem: "full disk"}}
	for i, letter := range letters {
		peer := nomadlike.Peer{ID: structs.ServerID(strconv.Itoa(i)), Voter: unicode.IsUpper(letter)}
		all = append(all, nomadlike.PeerStatus{Peer: peer, Answer: answers[unicode.ToLower(letter)]})
	}
	return all
}

func TestDeadServer(t *testing.T) {
	t.Parallel()
	first := time.Now()
	limit, second := first.Add(time.Minute), first.Add(time.Hour)
	for servers, want := range map[string]structs.ServerID{"HHHA": "3", "HHHAA": "3", "Ha": "1", "HHAa": "3",
		"HHA": "", "HHSA": "", "HHSAA": "", "HHHS": ""} {
		all := surveyOf(servers)
		absent := absences{}.after(all, first)
		require.Equal(t, want, deadServer(all, absent.after(all, second), limit, minVoters), servers)
		answeredOnce := absent.after(surveyOf("HHHHH"), limit).after(all, second)
		require.Empty(t, deadServer(all, answeredOnce, limit, minVoters), servers)
	}
}

// A server is replaced by one with another address. The leader removes the old one by itself.
func TestDeadServerIsRemoved(t *testing.T) {
	testtool.Slow(t)
	t.Parallel()
	o := options{memory: true, dead: 3 * surveyInterval}
	c := newClusterWith(t, 3, o)
	dead := c.follower()
	dead.stop()
	added, join := &member{t: t, id: "added"}, c.join()
	c.members = append(c.members, added)
	added.startWith(o, join)
	require.Eventually(t, func() bool {
		peers := added.AllPeers()
		return len(peers) == 3 && !slices.ContainsFunc(peers, func(p nomadlike.Peer) bool {
			return p.ID == dead.id || !p.Voter
		})
	}, 3*testwait.Timeout, 10*time.Millisecond)
}
