// Package fsmtest runs the state machine without Raft, for tests of commands.
package fsmtest

import (
	"bytes"
	"context"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// Machine is a state machine that applies each command at once. It records the log, so that tests
// can replay it.
type Machine struct {
	Store *state.Store
	Log   [][]byte // all entries
	index uint64

	recorder Recorder
}

// New returns a machine with an empty state.
func New() *Machine {
	m := &Machine{Store: state.NewStore()}
	m.Store.KeepDecoded(1) // so that tests meet entities in both forms
	return m
}

// Propose applies a command. It makes Machine an fsm.Proposer.
func (m *Machine) Propose(_ context.Context, typ fsm.Type, body []byte) (uint64, any, error) {
	entry := fsm.EncodeEntry([]fsm.Item{{Type: typ, Body: body}})
	m.Log = append(m.Log, entry)
	m.index++
	m.recorder.Add(m.index, entry)
	r := apply(m.Store, m.index, entry)
	return m.index, r[0].Value, r[0].Err
}

// Index returns the log index of the newest change.
func (m *Machine) Index() uint64 { return m.index }

// Write changes the state directly, without a command. Replay does not repeat the change.
func (m *Machine) Write(f func(tx *state.Txn)) {
	m.index++
	tx := m.Store.Begin(m.index)
	f(tx)
	tx.Commit()
}

func apply(s *state.Store, index uint64, entry []byte) []fsm.Result {
	tx := s.Begin(index)
	defer tx.Commit()
	return fsm.Apply(tx, index, entry)
}

// Bytes returns a snapshot of the state.
func (m *Machine) Bytes(t require.TestingT) []byte { return snapshot(t, m.Store) }

// Replay applies the whole log to an empty state and returns a snapshot of the result. It must be
// equal to Bytes.
func (m *Machine) Replay(t require.TestingT) []byte {
	s := state.NewStore()
	for i, entry := range m.Log {
		apply(s, uint64(i+1), entry)
	}
	return snapshot(t, s)
}

func snapshot(t require.TestingT, s *state.Store) []byte {
	var b bytes.Buffer
	require.NoError(t, s.Snapshot().Persist(&b))
	return b.Bytes()
}

// Propose applies a command and returns its error.
func Propose[Req, Resp any](m fsm.Proposer, c fsm.Command[Req, Resp], req *Req) error {
	_, err := c.Propose(context.Background(), m, req)
	return err
}
