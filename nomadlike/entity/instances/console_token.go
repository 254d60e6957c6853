package instances

import (
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// ConsoleEndpoint is where a guest's remote console listens, for a proxy that connects to it. It
// is empty for a console on a Unix socket, which only the host's client can reach.
type ConsoleEndpoint struct {
	Host    string `codec:"host"` // address or name
	Port    int    `codec:"port"`
	TLSPort int    `codec:"tls,omitempty"`  // 0 is none
	Path    string `codec:"path,omitempty"` // what the proxy asks for once it is connected; Nova's internal_access_path
}

// TCP reports whether the console listens on a TCP port.
func (e ConsoleEndpoint) TCP() bool { return e.Host != "" && (e.Port != 0 || e.TLSPort != 0) }

// ConsoleEndpointRequest asks a host's client where a guest's console of a kind (the driver
// contract's words: vnc, spice, serial, mks) listens.
type ConsoleEndpointRequest struct {
	HostID     structs.HostID     `codec:"h"`
	InstanceID structs.InstanceID `codec:"i"`
	Kind       string             `codec:"k"`
}

// ConsoleToken lets whoever shows it use a console of an instance for a while. The token itself is
// nowhere in the state: the record has its hash, so that neither a snapshot nor the log opens a
// console.
type ConsoleToken struct {
	structs.Meta
	Hash       string             `codec:"hash"` // ConsoleTokenHash of the token; the record's key
	InstanceID structs.InstanceID `codec:"i"`
	HostID     structs.HostID     `codec:"h"`    // where the instance was, and is while the record is there
	Type       string             `codec:"type"` // Nova's word: novnc, spice-html5, spice-direct, serial, webmks
	Kind       string             `codec:"kind"` // the driver's word for it
	Endpoint   ConsoleEndpoint    `codec:"at"`
	CreatedAt  structs.Time       `codec:"created"`
	ExpiresAt  structs.Time       `codec:"expires"` // no session begins after it
	// SessionsEndAt is when open sessions end. The record stays until then, so that its removal can
	// end them earlier.
	SessionsEndAt structs.Time   `codec:"end,omitempty"`
	UserID        structs.UserID `codec:"user,omitempty"` // who asked for it
	ReadOnly      bool           `codec:"ro,omitempty"`   // sessions cannot send input
	// Rights are those of the request for the console, encrypted with the console's token.
	Rights []byte `codec:"rights,omitempty"`
}

// End returns when the token's sessions end and its record can be removed.
func (t *ConsoleToken) End() structs.Time { return max(t.ExpiresAt, t.SessionsEndAt) }

// Valid reports whether the token still opens its console.
func (t *ConsoleToken) Valid(now structs.Time) bool { return now < t.ExpiresAt }

// ConsoleTokenHash is what the state knows of a token.
func ConsoleTokenHash(token string) string {
	sum := sha256.Sum256([]byte(token))
	return hex.EncodeToString(sum[:])
}

// ConsoleTokenCreateRequest records a token: KindNotFound without the instance, KindConflict when
// the instance is no longer where its console was asked for.
type ConsoleTokenCreateRequest struct {
	Token ConsoleToken `codec:"t"`
}

// ConsoleTokenExpireRequest removes up to Limit tokens whose time is over.
type ConsoleTokenExpireRequest struct {
	Now   structs.Time `codec:"now"`
	Limit int          `codec:"n"`
}

// ConsoleTokenRevokeRequest removes the token of an instance with a hash, or all its tokens if Hash
// is "". Unknown tokens are no error.
type ConsoleTokenRevokeRequest struct {
	InstanceID structs.InstanceID `codec:"i"`
	Hash       string             `codec:"hash,omitempty"`
}

var consoleTokenTable = state.NewTable("console_tokens", func(v *ConsoleToken) []string { return []string{v.Hash} },
	state.NewIndex("instance", func(v *ConsoleToken, keys *state.Keys) {
		keys.Add(string(v.InstanceID), state.Ascending(int64(v.CreatedAt)))
	}),
	state.NewIndex("expires", func(v *ConsoleToken, keys *state.Keys) { keys.Add(state.Ascending(int64(v.End()))) }))

// GetConsoleToken returns the token with that hash, expired or not, or nil.
func GetConsoleToken(r state.Reader, hash string) *ConsoleToken {
	return consoleTokenTable.Get(r, hash)
}

// ConsoleTokens iterates over all tokens, in the order of their End.
func ConsoleTokens(r state.Reader) iter.Seq[*ConsoleToken] {
	return consoleTokenTable.Scan(r, "expires")
}

// ConsoleTokensOfInstance iterates over an instance's tokens, oldest first.
func ConsoleTokensOfInstance(r state.Reader, id structs.InstanceID) iter.Seq[*ConsoleToken] {
	return consoleTokenTable.Scan(r, "instance", string(id))
}

// PutConsoleToken writes a token.
func PutConsoleToken(t *state.Txn, v *ConsoleToken) { consoleTokenTable.Put(t, v) }

// DeleteConsoleToken removes a token; an unknown one is no error.
func DeleteConsoleToken(t *state.Txn, hash string) { consoleTokenTable.Delete(t, hash) }

// closeConsoles removes the tokens of an instance that no longer is where they lead: what listens
// there next may be another's.
func closeConsoles(t *state.Txn, ins *Instance) {
	for _, c := range slices.Collect(ConsoleTokensOfInstance(t, ins.ID)) {
		if ins.Deleted() || c.HostID != ins.HostID {
			DeleteConsoleToken(t, c.Hash)
		}
	}
}

// maxConsoleTokens bounds the tokens of one instance: of more, the oldest go. Who asks again and
// again could fill the state otherwise.
const maxConsoleTokens = 100

// ConsoleTokenCreate records a token for an instance's console.
var ConsoleTokenCreate = fsm.Register(47, "console-token-create",
	func(tx *state.Txn, r *ConsoleTokenCreateRequest) (fsm.None, error) {
		t := &r.Token
		if t.Hash == "" {
			return fsm.None{}, structs.Errorf(structs.KindInvalid, "a console token needs a hash")
		}
		ins := GetInstance(tx, t.InstanceID)
		switch {
		case ins == nil || ins.Deleted():
			return fsm.None{}, NotFound(t.InstanceID)
		case ins.HostID == "" || ins.HostID != t.HostID:
			return fsm.None{}, structs.Errorf(structs.KindConflict, "Instance %s is not ready", ins.ID)
		}
		if GetConsoleToken(tx, t.Hash) != nil {
			return fsm.None{}, nil // proposed again by someone who did not learn that it was applied
		}
		have := slices.Collect(ConsoleTokensOfInstance(tx, ins.ID))
		for len(have) >= maxConsoleTokens {
			DeleteConsoleToken(tx, have[0].Hash)
			have = have[1:]
		}
		PutConsoleToken(tx, t)
		return fsm.None{}, nil
	})

// ConsoleTokenExpire removes tokens whose time is over.
var ConsoleTokenExpire = fsm.Register(48, "console-token-expire",
	func(tx *state.Txn, r *ConsoleTokenExpireRequest) (fsm.None, error) {
		var old []string
		for t := range ConsoleTokens(tx) {
			if r.Now < t.End() || len(old) >= r.Limit {
				break
			}
			old = append(old, t.Hash)
		}
		for _, hash := range old {
			DeleteConsoleToken(tx, hash)
		}
		return fsm.None{}, nil
	})

// ConsoleTokenRevoke removes tokens, which ends their sessions. A repetition would remove tokens
// that were created in between.
var ConsoleTokenRevoke = fsm.RegisterOnce(230, "console-token-revoke",
	func(tx *state.Txn, r *ConsoleTokenRevokeRequest) (fsm.None, error) {
		for _, t := range slices.Collect(ConsoleTokensOfInstance(tx, r.InstanceID)) {
			if r.Hash == "" || r.Hash == t.Hash {
				DeleteConsoleToken(tx, t.Hash)
			}
		}
		return fsm.None{}, nil
	})
