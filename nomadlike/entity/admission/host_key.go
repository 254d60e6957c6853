package admission

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/settings"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// HostKey binds the id of a host to its name and key. A host without such a record, for example one
// with an operator's certificate, is identified by the id in its certificate alone.
type HostKey struct {
	structs.Meta
	HostID  structs.HostID `codec:"id"`
	Name    string         `codec:"name,omitempty"`
	Key     string         `codec:"key,omitempty"` // fingerprint of the public key
	TokenID string         `codec:"token,omitempty"`
	// LockedOut records are kept for ever, because the lifetime of certificates is not known.
	LockedOut bool `codec:"out,omitempty"`
}

// Host is a host of a machine that joins.
type Host struct {
	ID   structs.HostID `codec:"id"`
	Name string         `codec:"name"`
}

// JoinRequest binds hosts to a key in exchange for a token. See Check for the refusals.
type JoinRequest struct {
	TokenID string       `codec:"token"`
	Hash    string       `codec:"hash"`
	Server  bool         `codec:"server,omitempty"`
	Hosts   []Host       `codec:"hosts,omitempty"`
	Key     string       `codec:"key"`
	Now     structs.Time `codec:"now"`
}

var hostKeyTable = state.NewTable("host_keys", func(k *HostKey) []string { return []string{string(k.HostID)} })

// GetHostKey returns the record of a host, or nil.
func GetHostKey(r state.Reader, id structs.HostID) *HostKey { return hostKeyTable.Get(r, string(id)) }

// LockOut invalidates all certificates that name the host.
func LockOut(tx *state.Txn, id structs.HostID) {
	hostKeyTable.Put(tx, &HostKey{HostID: id, LockedOut: true})
}

// CheckKey returns KindForbidden if a certificate with this key and these hosts is no longer valid.
func CheckKey(r state.Reader, key string, hosts ...structs.HostID) error {
	for _, id := range hosts {
		switch k := GetHostKey(r, id); {
		case k == nil:
		case k.LockedOut:
			return structs.Errorf(structs.KindForbidden, "host %s was deleted and is locked out: to join as a new "+
				"host, remove pki and client/host-id from its data directory", id)
		case k.Key != key:
			return structs.Errorf(structs.KindForbidden, "host %s has joined with another key (want a token of "+
				"`kilonova join-token create -host NAME`; if the host never registered, remove client/host-id)", id)
		}
	}
	return nil
}

// Check returns KindUnauthorized for an invalid token, and KindForbidden if the token does not allow
// the role or the hosts.
func (j *JoinRequest) Check(r state.Reader) error {
	t := tokenTable.Get(r, j.TokenID)
	switch {
	case t == nil || t.Hash != j.Hash || t.ExpiresAt <= j.Now || t.UsedBy != "" && t.UsedBy != j.Key:
		return structs.Errorf(structs.KindUnauthorized,
			"the join token is unknown, expired, revoked or used up (want a new one from `kilonova join-token create`)")
	case t.Server != j.Server || !j.Server && len(j.Hosts) == 0:
		return structs.Errorf(structs.KindForbidden,
			"the join token is for another role (want `kilonova join-token create` with -server for servers only)")
	case t.HostID != "" && !t.coversAll(r, j.Hosts):
		return structs.Errorf(structs.KindForbidden, "the join token is only for host %s", t.HostID)
	}
	for _, h := range j.Hosts {
		if err := j.checkHost(r, t, h); err != nil {
			return err
		}
	}
	return nil
}

// covers reports whether the token gives a host a new key: it is the token's, or one of the same agent.
func (t *Token) covers(r state.Reader, id structs.HostID) bool {
	if t.HostID == "" || t.HostID == id {
		return t.HostID == id
	}
	own, k := GetHostKey(r, t.HostID), GetHostKey(r, id)
	return own != nil && k != nil && !k.LockedOut && k.Key == own.Key
}

// coversAll reports whether hosts are the token's host, and others that it covers.
func (t *Token) coversAll(r state.Reader, hosts []Host) bool {
	return (len(hosts) == 1 || settings.Reached(r, fsm.FormatRemaining)) &&
		slices.ContainsFunc(hosts, func(h Host) bool { return h.ID == t.HostID }) &&
		!slices.ContainsFunc(hosts, func(h Host) bool { return !t.covers(r, h.ID) })
}

// nameForm excludes the zero byte, among others: an index finds "a\x00" in a search for "a".
var nameForm = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,254}$`)

// CheckName returns KindForbidden if a search for another host, by name or id, could find this one.
// It does not check for equal names.
func (h Host) CheckName(r state.Reader) error {
	if !nameForm.MatchString(h.Name) {
		return structs.Errorf(structs.KindForbidden,
			"invalid host name %.64q (want letters, digits, dots, dashes and underscores)", h.Name)
	}
	if own := instances.GetHost(r, h.ID); own != nil && own.Name == h.Name {
		return nil
	}
	for _, other := range []*instances.Host{instances.GetHost(r, structs.HostID(h.Name)),
		instances.HostByName(r, string(h.ID))} {
		if other != nil && other.ID != h.ID {
			return structs.Errorf(structs.KindForbidden, "the name or id of host %s identifies another host", h.Name)
		}
	}
	return nil
}

func (j *JoinRequest) checkHost(r state.Reader, t *Token, h Host) error {
	if err := h.CheckName(r); err != nil {
		return err
	}
	const taken = "%s belongs to an existing host: if this machine is that host, it needs a token from " +
		"`kilonova join-token create -host NAME`"
	if same := instances.HostByName(r, h.Name); same != nil && same.ID != h.ID {
		return structs.Errorf(structs.KindForbidden, taken, "the name "+h.Name)
	}
	if instances.GetHost(r, h.ID) == nil {
		return CheckKey(r, j.Key, h.ID)
	}
	if k := GetHostKey(r, h.ID); !t.covers(r, h.ID) && (k == nil || k.Key != j.Key) {
		return structs.Errorf(structs.KindForbidden, taken, "the id "+h.ID)
	}
	return nil
}

// Join admits a machine. A machine that has missed the answer can join again with the same key.
var Join = fsm.RegisterOnce(202, "join", func(tx *state.Txn, j *JoinRequest) (fsm.None, error) {
	if err := j.Check(tx); err != nil {
		return fsm.None{}, err
	}
	if t := *tokenTable.Get(tx, j.TokenID); t.HostID != "" {
		t.UsedBy = j.Key
		tokenTable.Put(tx, &t)
	}
	for _, h := range j.Hosts {
		hostKeyTable.Put(tx, &HostKey{HostID: h.ID, Name: h.Name, Key: j.Key, TokenID: j.TokenID})
	}
	return fsm.None{}, nil
})

// PeerRequest asks a server whether another host may have the disks or the image that it requests
// from the caller. A refusal is KindForbidden.
type PeerRequest struct {
	// Hosts and Key are from the other host's certificate.
	Hosts []structs.HostID `codec:"hosts"`
	Key   string           `codec:"key"`

	Disks  *instances.DisksRequest `codec:"disks,omitempty"`
	SHA512 string                  `codec:"sha,omitempty"`
	// Store asks only whether the other host is still admitted. It connects to a volume store, which
	// checks each of its requests.
	Store bool `codec:"store,omitempty"`
}
