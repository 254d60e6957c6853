package distribution

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/blob/blobstream"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// at returns the address of a host, or "" if its name begins with "down".
func at(id structs.HostID) string {
	if strings.HasPrefix(string(id), "down") {
		return ""
	}
	return "addr-" + string(id)
}

func want(sha string) *blobstream.BlobRequest {
	return &blobstream.BlobRequest{SHA512: sha, Host: true}
}

// While no host has an image, handoutMany hosts may read it and the others must wait. Each image
// addHost its own limit.
func TestHandoutIsBounded(t *testing.T) {
	t.Parallel()
	h := &handout{}
	var sends []*send
	for range handoutMany {
		s, hosts := h.admit(want("a"), at)
		require.NotNil(t, s)
		require.Empty(t, hosts)
		sends = append(sends, s)
	}
	s, hosts := h.admit(want("a"), at)
	require.Nil(t, s)
	require.Empty(t, hosts)
	other, _ := h.admit(want("b"), at)
	require.NotNil(t, other)
	h.end(sends[3])
	s, _ = h.admit(want("a"), at)
	require.NotNil(t, s)
	for _, x := range append(sends, s, other) {
		h.end(x)
	}
	require.Empty(t, h.sends)
}

// A stream without progress does not use up the limit.
func TestHandoutDoesNotCountStuckStreams(t *testing.T) {
	t.Parallel()
	h := &handout{}
	var sends []*send
	for range handoutMany {
		s, _ := h.admit(want("a"), at)
		sends = append(sends, s)
	}
	s, _ := h.admit(want("a"), at)
	require.Nil(t, s)
	sends[0].at.Add(-int64(handoutStuck))
	s, _ = h.admit(want("a"), at)
	require.NotNil(t, s)
	sends[0].sent(7)
	require.EqualValues(t, 7, h.bytes.Load())
	h.end(s)
	s, _ = h.admit(want("a"), at)
	require.Nil(t, s, "the first stream made progress, so it counts again")
}

// A host is referred to other hosts only when the server already has enough readers. It gets the
// image from the server if those hosts did not have it.
func TestHandoutNamesHosts(t *testing.T) {
	t.Parallel()
	h := &handout{}
	for i := range 5 {
		h.addHost("a", structs.HostID(fmt.Sprint(i)))
	}
	h.addHost("a", "down")
	for range handoutFew {
		s, _ := h.admit(want("a"), at)
		require.NotNil(t, s, "a server with free slots must not refer hosts elsewhere")
	}
	named := map[string]bool{}
	for range 200 {
		s, hosts := h.admit(want("a"), at)
		require.Nil(t, s)
		require.Len(t, hosts, maxReferrals)
		for _, a := range hosts {
			named[a] = true
		}
	}
	require.Len(t, named, 5, "the choice must be random and leave out hosts that are down")
	require.Len(t, h.hosts["a"], 5)

	req := want("a")
	req.NoHosts, req.Without = true, []string{"addr-0", "addr-1", "addr-nobody"}
	s, _ := h.admit(req, at)
	require.NotNil(t, s)
	require.Len(t, h.hosts["a"], 3, "hosts without the image must be forgotten")
	for range handoutMany - handoutFew - 1 {
		s, _ := h.admit(req, at)
		require.NotNil(t, s)
	}
	s, hosts := h.admit(req, at)
	require.Nil(t, s)
	require.Empty(t, hosts)
}

func TestHandoutForgets(t *testing.T) {
	t.Parallel()
	h := &handout{}
	for i := range handoutHosts + 10 {
		h.addHost("a", structs.HostID(fmt.Sprintf("%03d", i)))
	}
	require.Len(t, h.hosts["a"], handoutHosts)
	require.NotContains(t, h.hosts["a"], structs.HostID("000"))
	h.addHost("b", "x")
	h.clockOffset = handoutAge + time.Second
	require.Empty(t, h.pickHosts(want("b"), at))
	h.addHost("c", "x")
	require.Equal(t, []any{1, 1}, []any{len(h.hosts), len(h.hosts["c"])})
}

func TestOneClientOfManyHostsIsNamedOnce(t *testing.T) {
	t.Parallel()
	h := &handout{}
	h.addHost("a", "1")
	h.addHost("a", "2")
	require.Equal(t, []string{"here"}, h.pickHosts(want("a"), func(structs.HostID) string { return "here" }))
}
