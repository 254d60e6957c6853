package httpapi

import (
	"net/http"
	"sync"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// inFlight counts the requests that are being served, by user.
type inFlight struct {
	mu     sync.Mutex
	byUser map[structs.UserID]int
}

// begin counts a request until end is called. It returns KindBusy if the user has limit requests.
func (f *inFlight) begin(user structs.UserID, limit int) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byUser[user] >= limit {
		return Statusf(http.StatusTooManyRequests,
			"You have %d requests in progress on this server, which is the limit. Wait for one to end.", limit)
	}
	f.byUser[user]++
	return nil
}

func (f *inFlight) end(user structs.UserID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byUser[user]--; f.byUser[user] == 0 {
		delete(f.byUser, user)
	}
}
