// Package gate stands between the source of a live migration and the destination's libvirtd. Any client of libvirtd
// is as good as root, so the gate passes only the calls of a migration, and only for a guest that keeps to what the
// destination has prepared for it.
package gate

import (
	"errors"
	"io"
	"os"
	"sync"

	"github.com/hashicorp/go-hclog"
)

// Gate guards one connection.
type Gate struct {
	// Source and Libvirtd must allow concurrent writes, as a net.Conn does.
	Source, Libvirtd io.ReadWriter
	// Permits has only the guests that this source may send.
	Permits Permits
	// TrustingSource calls start, unless it fails. A QEMU that starts meanwhile accepts no other host than the source.
	// If the connection ends before QEMU has started, so does start: libvirtd ends that QEMU.
	TrustingSource func(start func()) error
	Log            hclog.Logger

	guest    string // the instance of the source's last definition
	prepared bool   // the source has asked for a QEMU
}

// Relay passes the source's calls and libvirtd's answers until one side ends. When the read deadline of Source has
// passed, it takes no more calls, but still delivers the answers to earlier ones. The caller closes both sides.
func (g *Gate) Relay() {
	ended, started := make(chan struct{}, 2), make(chan struct{})
	go func() {
		g.passAnswers(sync.OnceFunc(func() { close(started) }))
		ended <- struct{}{}
	}()
	go func() {
		if err := g.passCalls(started); !errors.Is(err, os.ErrDeadlineExceeded) {
			ended <- struct{}{}
		}
	}()
	<-ended
}

// passAnswers calls started once libvirtd has started the guest's QEMU, has failed to, or is gone.
func (g *Gate) passAnswers(started func()) {
	defer started()
	for {
		m, err := readMessage(g.Libvirtd)
		if err != nil {
			return
		}
		if m.is(procMigratePrepare) {
			started()
		}
		if _, err := g.Source.Write(m.raw); err != nil {
			return
		}
	}
}

func (g *Gate) passCalls(started <-chan struct{}) error {
	for {
		m, err := readMessage(g.Source)
		if err != nil {
			return err
		}
		switch reason := g.checkMessage(m); {
		case reason != nil:
			err = g.refuse(m, reason)
		case m.is(procMigratePrepare):
			g.prepared = true
			go g.prepare(m, started) // it waits, and libvirt's keepalives must pass meanwhile
		default:
			_, err = g.Libvirtd.Write(m.raw)
		}
		if err != nil {
			return err
		}
	}
}

// prepare passes the call that starts QEMU.
func (g *Gate) prepare(m *message, started <-chan struct{}) {
	err := g.TrustingSource(func() {
		if _, err := g.Libvirtd.Write(m.raw); err == nil { // passAnswers notices a failure
			<-started
		}
	})
	if err != nil {
		_ = g.refuse(m, err) // passCalls notices a failure
	}
}

func (g *Gate) refuse(m *message, reason error) error {
	g.Log.Warn("refused a live migration", "reason", reason)
	_, err := g.Source.Write(m.failure("the destination refuses the migration: " + reason.Error()))
	return err
}
