package compute

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/regions"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/policy/revocation"
)

// Regions is the federation of a cluster. The methods besides Peer are those of federation.Federation.
type Regions interface {
	// Peer finds a server of another region. A region that is down is KindUnavailable.
	Peer(ctx context.Context, region string) (Peer, error)
	CreateToken(ctx context.Context, name, address string, ttl time.Duration) (string, structs.Time, error)
	SetURL(ctx context.Context, name, address string) error
	Remove(ctx context.Context, name string) error
}

// Peer is the Compute service of a region, as other regions call it. Every call may be repeated.
type Peer interface {
	// Room says how many instances of an order would fit. It changes nothing.
	Room(context.Context, *regions.Order) (*Room, error)
	// Create returns the only receipt of an order. After an error the order may or may not have one.
	Create(context.Context, *regions.Order) (*regions.Receipt, error)
	// List returns a page of the given instances.
	List(context.Context, *ForeignQuery) (*ForeignPage, error)
	// Deleted returns those of the instances that were deleted or do not exist.
	Deleted(context.Context, *IDList) (*IDList, error)
	// Capacities returns the free memory and disk.
	Capacities(context.Context, *structs.Ack) (*Capacities, error)
}

// IDList has ids of instances.
type IDList struct {
	IDs []structs.InstanceID `codec:"ids"`
}

// peerTimeout limits a call to a server of another region that has just answered.
const peerTimeout = 10 * time.Second

// LocalPeer is the Peer of this region.
type LocalPeer struct {
	Service *Service
	Policy  *policy.Live // nil is the default rules
	Render  Renderer
	Audit   func(Attempt)
}

// Attempt is the outcome of an attempt to create the instances of an order for a user with a valid token.
type Attempt struct {
	Caller  policy.Caller
	Address string // of the client, as the other region has seen it
	Started time.Time
	First   structs.InstanceID
	Err     error
}

// credentials name the user for whom another region calls.
type credentials struct {
	Token     string        `json:"token"`
	Claims    *policy.Token `json:"claims"`
	RequestID string        `json:"request_id"`
}

func credentialsOf(c policy.Caller) credentials {
	return credentials{c.Token.Reveal(), c.Claims, c.RequestID}
}

// caller verifies credentials. A token that has only expired is accepted if the calling region has the keys to
// renew it anyway: an order may wait for longer than a token lasts.
func (p LocalPeer) caller(ctx context.Context, c credentials) (policy.Caller, error) {
	s := p.Service
	if err := s.core.AwaitIdentities(ctx); err != nil {
		return policy.Caller{}, err
	}
	token, err := s.Tokens.Verify(c.Token)
	if v, ok := s.Tokens.(revocation.Rechecker); ok && err != nil && c.Claims != nil && c.Claims.ExpiresAt <= s.Time() {
		if f := regions.GetFederation(s.core.Stale()); f != nil && !f.Keystone {
			token, err = v.Recheck(c.Claims)
		}
	}
	if structs.IsKind(err, structs.KindUnavailable) {
		return policy.Caller{}, err
	} else if err != nil {
		return policy.Caller{}, forbidden("The token is not valid there.")
	}
	caller := token.Caller(p.Policy.Set())
	caller.Token, caller.RequestID = policy.NewSecret(c.Token), c.RequestID
	caller.WrongScope, caller.Refused = !policy.Scope(0).Accepts(&caller), new(atomic.Pointer[policy.Rule])
	return caller, nil
}

// hintedRegion returns the region that the hints region and target_cell choose, federation.Any, or "".
func hintedRegion(caller policy.Caller, rd state.Reader, hints map[string]any) (string, error) {
	name, err := oneHint(hints, "region")
	if err != nil {
		return "", err
	}
	path, err := oneHint(hints, "target_cell")
	if err != nil {
		return "", err
	}
	if path != "" {
		parent, cell, nested := strings.Cut(path, "!")
		if !nested {
			cell = parent
		}
		switch {
		case !caller.IsAdmin():
			return "", forbidden("Only administrators may use the hint target_cell (want the hint region).")
		case nested && (parent != regions.Authority(rd) || cell == parent) || cell == "" || cell == federation.Any:
			return "", invalid("invalid hint target_cell %.140q (want a region, or %s! and another region)", path,
				regions.Authority(rd))
		case name != "" && name != cell:
			return "", invalid("the hints region and target_cell differ (want one of them)")
		}
		name = cell
	}
	if name != "" && name != federation.Any {
		if _, err := regions.Find(rd, name); err != nil {
			return "", invalid("%s", err)
		}
	}
	return name, nil
}

// oneHint returns the text of a hint, which clients may send as a list.
func oneHint(hints map[string]any, name string) (string, error) {
	hint, given := hints[name]
	if list, ok := hint.([]any); ok && len(list) == 1 {
		hint = list[0]
	}
	text, _ := hint.(string)
	if given && text == "" {
		return "", invalid("invalid hint %s (want one name)", name)
	}
	return text, nil
}
