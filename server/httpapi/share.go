package httpapi

import (
	"net/http"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// Limits of the memory that responses take while their clients read them.
const (
	maxUnreadPerUser = 128 << 20
	maxUnread        = 1 << 30
)

// budget shares something that requests hold while they are served.
//
// The manager of a domain can create any number of users, so domains have a limit too: four fifths
// of what the other domains have left. The rest is there for them and for administrators.
type budget struct {
	what           string // for the error
	perUser, total int    // 0 is any amount

	mu       sync.Mutex
	used     int
	byUser   map[structs.UserID]int
	byDomain map[structs.DomainID]int
}

func newBudget(what string, perUser, total int) *budget {
	return &budget{what: what, perUser: perUser, total: total, byUser: map[structs.UserID]int{},
		byDomain: map[structs.DomainID]int{}}
}

// take counts n until give is called. It returns a 429 if a limit has been reached before.
func (b *budget) take(t *Token, n int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.perUser > 0 && b.byUser[t.UserID] >= b.perUser:
		return Statusf(http.StatusTooManyRequests,
			"You have %d %s on this server, and the limit is %d. Wait for a request to end.", b.byUser[t.UserID],
			b.what, b.perUser)
	case b.total > 0 && b.byDomain[t.UserDomain] >= 4*(b.total-b.used) && !administers(t):
		return Statusf(http.StatusTooManyRequests,
			"The users of your domain have too many %s on this server. Try again later.", b.what)
	}
	b.add(t, n)
	return nil
}

func (b *budget) give(t *Token, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.add(t, -n)
}

func (b *budget) add(t *Token, n int) {
	b.used += n
	if b.byUser[t.UserID] += n; b.byUser[t.UserID] == 0 {
		delete(b.byUser, t.UserID)
	}
	if b.byDomain[t.UserDomain] += n; b.byDomain[t.UserDomain] == 0 {
		delete(b.byDomain, t.UserDomain)
	}
}

// administers reports whether the token has the role admin for the whole cloud.
func administers(t *Token) bool { return t.Has("admin") && t.DomainID == "" }

// send writes the body of a successful response. It refuses a large answer to a GET if the caller's
// earlier ones are still unread. Other methods have had their effect, and must say so.
func (c *call) send(status int, body []byte) error {
	if c.token != nil && c.r.Method == http.MethodGet && len(body) > chunkSize {
		if err := c.h.unread.take(c.token, len(body)); err != nil {
			return err
		}
		defer c.h.unread.give(c.token, len(body))
	}
	c.wrote(writeBody(c.w, status, body))
	return nil
}
