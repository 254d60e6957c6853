package local

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/client/volume"
	"github.com/kilonova-cloud/kilonova/client/volume/qsd"
	"github.com/kilonova-cloud/kilonova/client/volume/storetest"
	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/plugins/diskspace"
)

var labHosts = []structs.HostID{"a", "b", "c"}

// lab is three hosts with one volume.
type lab struct {
	*storetest.Volume
	t       testing.TB
	cluster *storetest.Cluster
	network *network
	model   *model
	full    sync.Map     // hosts whose disks are nearly full
	boots   sync.Map     // of hosts that have lost power
	reports atomic.Int64 // attempts to report failed copies
}

// labStore is a store behind the lab's network.
type labStore struct {
	*Store
	network *network
}

func (s labStore) Serve(ctx context.Context, peer structs.HostID, conn net.Conn) {
	s.Store.Serve(ctx, peer, s.network.over(between(peer, s.cfg.HostID), conn))
}

type countingCluster struct {
	volume.Cluster
	reports *atomic.Int64
}

func (c countingCluster) ChangeCopies(ctx context.Context, change *volumes.CopyChange) (*volumes.Layout, error) {
	if len(change.Failed) > 0 {
		c.reports.Add(1)
	}
	return c.Cluster.ChangeCopies(ctx, change)
}

// newLab creates an empty volume with copies on hosts.
func newLab(t testing.TB, configure func(*Config), copies ...structs.HostID) *lab {
	l := &lab{t: t, network: newNetwork(t), model: &model{}}
	openStore := open(t, configure)
	l.cluster = storetest.NewCluster(t, func(h storetest.Host) (volume.Store, error) {
		h.Cluster = countingCluster{h.Cluster, &l.reports}
		s, err := openStore(h)
		if err != nil {
			return nil, err
		}
		if boot, ok := l.boots.Load(h.ID); ok {
			s.(*Store).boot = boot.(string)
		}
		s.(*Store).space = func() (diskspace.Space, error) {
			if _, full := l.full.Load(h.ID); full {
				return diskspace.Space{Total: 100 * gib, Free: mib}, nil
			}
			return diskspace.Space{Total: 100 * gib, Free: 100 * gib}, nil
		}
		return labStore{s.(*Store), l.network}, nil
	}, labHosts...)
	l.Volume = l.cluster.Place(copies...)
	l.Must("", storetest.Create(volume.Source{}))
	return l
}

func (l *lab) waitFor(what string, done func() bool) {
	l.t.Helper()
	for began := time.Now(); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > testwait.Timeout || l.t.Failed() {
			l.t.Fatalf("gave up waiting for %s; the layout is %+v", what, l.Layout())
		}
	}
}

func (l *lab) waitForSync() {
	l.t.Helper()
	l.waitFor("all copies to be in sync", func() bool {
		layout := l.Layout()
		return len(layout.InSync()) == len(layout.Copies)
	})
}

// daemon returns a daemon of the volume on a host.
func (l *lab) daemon(host structs.HostID, name string) qsd.Daemon {
	_, runDir := l.cluster.Dirs(host)
	return qsd.Daemon(filepath.Join(runDir, string(l.ID), name))
}

// daemons returns those that run on hosts.
func (l *lab) daemons(hosts ...structs.HostID) (running []qsd.Daemon) {
	for _, host := range hosts {
		dirs, _ := filepath.Glob(string(l.daemon(host, "*/pid")))
		for _, path := range dirs {
			running = append(running, qsd.Daemon(filepath.Dir(path)))
		}
	}
	return slices.DeleteFunc(running, func(d qsd.Daemon) bool { return !d.Running() })
}

// withProcess calls f if the daemon runs.
func withProcess(d qsd.Daemon, f func(*os.Process) error) {
	if p := d.Process(); p != nil {
		_ = f(p) // it may just have been replaced
		_ = p.Release()
	}
}

// powerOff ends the agent and the daemons of a host, and clears what a reboot clears.
func (l *lab) powerOff(host structs.HostID) {
	l.cluster.Stop(host)
	for _, d := range l.daemons(host) {
		require.NoError(l.t, d.Kill())
	}
	_, runDir := l.cluster.Dirs(host)
	require.NoError(l.t, os.RemoveAll(runDir))
	l.boots.Store(host, randomName())
}

// layerFiles returns the layers that a host has.
func (l *lab) layerFiles(host structs.HostID) []string {
	dir, _ := l.cluster.Dirs(host)
	files, _ := filepath.Glob(filepath.Join(dir, string(l.ID), "*"))
	return slices.DeleteFunc(files, func(path string) bool { return !isLayer(path) })
}

// checkCopies checks that all copies in sync have the same data in a snapshot, or with "" at present,
// and that the data is possible.
func (l *lab) checkCopies(id structs.SnapshotID, possible history) {
	l.t.Helper()
	var first []uint64
	for _, host := range l.Layout().InSync() {
		l.Must(host, func(ctx context.Context, s volume.Store, layout *volumes.Layout) error {
			disk, release, err := s.Export(ctx, layout, id)
			if err != nil {
				return err
			}
			defer release()
			values := readBlocks(l.t, disk)
			for block, value := range values {
				require.Contains(l.t, possible[block].values(), value, "block %d of %q on host %s", block, id, host)
			}
			if first == nil {
				first = values
			}
			require.Equal(l.t, first, values, "the copies of %q differ", id)
			return nil
		})
	}
}
