package ec2s

import (
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// TokenLife is how long a client token is remembered.
const TokenLife = 24 * time.Hour

// maxTokens bounds the tokens of a project, also of requests that take no quota.
const maxTokens = 10_000

// ClientToken remembers what a request has created, for its repetitions.
type ClientToken struct {
	structs.Meta
	ProjectID structs.ProjectID `codec:"p"`
	Action    string            `codec:"a"`
	Token     string            `codec:"t"`
	Hash      string            `codec:"h"` // of the parameters
	IDs       []string          `codec:"ids"`
	At        structs.Time      `codec:"at"`
}

func (t *ClientToken) id() []string { return []string{string(t.ProjectID), t.Action, t.Token} }

func (t *ClientToken) age() string { return state.Ascending(int64(t.At)) }

var tokenTable = state.NewTable("ec2_client_tokens", (*ClientToken).id,
	state.NewIndex("age", func(t *ClientToken, keys *state.Keys) { keys.Add(t.age()) }),
	state.NewIndex("project", func(t *ClientToken, keys *state.Keys) { keys.Add(string(t.ProjectID), t.age()) }))

// Earlier returns the record of an earlier request with the same project, action and token, or nil.
func (t *ClientToken) Earlier(r state.Reader) *ClientToken {
	if old := tokenTable.Get(r, string(t.ProjectID), t.Action, t.Token); old != nil && old.At.Add(TokenLife) > t.At {
		return old
	}
	return nil
}

// TokenUse stores a token, and removes a few that have expired, and the project's oldest beyond maxTokens. If the
// token is in use, the error is structs.IsChanged.
var TokenUse = fsm.RegisterOnce(502, "ec2-client-token", func(tx *state.Txn, t *ClientToken) (fsm.None, error) {
	if t.Earlier(tx) != nil {
		return fsm.None{}, structs.Changedf("Another request has used the client token.")
	}
	for range 8 {
		if old := tokenTable.First(tx, "age"); old != nil && old.At.Add(TokenLife) <= t.At {
			tokenTable.Delete(tx, old.id()...)
		}
	}
	if tokenTable.Put(tx, t); state.Count(tokenTable, tx, "project", string(t.ProjectID)) > maxTokens {
		tokenTable.Delete(tx, tokenTable.First(tx, "project", string(t.ProjectID)).id()...)
	}
	return fsm.None{}, nil
})

// DropClientTokens removes the client tokens of a project.
func DropClientTokens(tx *state.Txn, p structs.ProjectID) {
	for _, t := range slices.Collect(tokenTable.Scan(tx, "id", string(p))) {
		tokenTable.Delete(tx, t.id()...)
	}
}
