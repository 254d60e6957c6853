package token

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// stampIn returns a checksum, never 0, of the times at which the users, project and domains of a token
// last lost their tokens. Comparing them with the token's time is not enough: they are taken before
// their change is committed, and from the clock of another server.
func (c claims) stampIn(r state.Reader) uint32 {
	var times []byte
	add := func(t structs.Time) { times = binary.BigEndian.AppendUint64(times, uint64(t)) }
	users, domains := []structs.UserID{c.user}, []structs.DomainID{c.domain}
	if c.trust != "" {
		if t := identities.GetTrust(r, c.trust); t != nil {
			users = append(users, t.TrustorID, originalTrustor(r, t, c.issued))
		}
	}
	for _, id := range users {
		if u := identities.GetUser(r, id); u != nil {
			add(u.PasswordAt)
			add(u.TokensFrom)
			domains = append(domains, u.DomainID)
		}
	}
	if p := identities.GetProject(r, c.project); p != nil {
		add(p.TokensFrom)
		domains = append(domains, p.DomainID)
	}
	for _, id := range domains {
		if d := identities.GetDomain(r, id); d != nil {
			add(d.TokensFrom)
		}
	}
	return max(1, crc32.ChecksumIEEE(times))
}

// outdated reports whether the stamp has changed. The tokens of older servers have none.
func (c claims) outdated(r state.Reader) bool { return c.stamp != 0 && c.stamp != c.stampIn(r) }

// validFrom returns the time to compare with those at which owners lost their tokens. A token with a
// stamp passes each comparison, because a clock that was ahead would refuse it until its time has come.
func (c claims) validFrom() structs.Time {
	if c.stamp != 0 {
		return math.MaxInt64
	}
	return c.issued
}
