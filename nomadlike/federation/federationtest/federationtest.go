// Package federationtest runs regions of one server without Raft, on loopback addresses.
package federationtest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/rpc"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Start makes a core a region, which has joined no others. register adds methods before the server serves. The region
// runs until stop is called or the test ends.
func Start(t testing.TB, core *coretest.Core, name string, register func(*federation.Federation)) (stop func()) {
	t.Helper()
	core.Write(func(tx *state.Txn) {
		s := *settings.GetClusterSettings(tx)
		s.Region, s.ClusterID = name, nomadlike.NewUUID()
		settings.PutClusterSettings(tx, &s)
	})
	server, err := rpc.NewServer("127.0.0.1:0", nil, hclog.NewNullLogger())
	require.NoError(t, err)
	f := federation.New(federation.Config{Name: "one", Region: name, RPCAddr: server.Addr().String(),
		GossipBind: "127.0.0.1:0", Logger: hclog.NewNullLogger()}, core)
	f.Register(server, rpc.NewPool(nil))
	register(f)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(server.Serve)
	wg.Go(func() { f.Run(ctx) })
	wg.Go(func() { f.Lead(ctx, core) })
	stop = sync.OnceFunc(func() {
		cancel()
		server.Close()
		wg.Wait()
		f.Close()
	})
	t.Cleanup(stop)
	return stop
}

// Join adds a region to the federation of the authoritative one. Their URLs are https://NAME.example.
func Join(t testing.TB, authority, joining *federation.Federation) {
	t.Helper()
	token, _, err := authority.CreateToken(t.Context(), joining.Own(), "https://"+authority.Own()+".example", time.Hour)
	require.NoError(t, err)
	require.NoError(t, joining.Join(t.Context(), token, "https://"+joining.Own()+".example"))
}
