package identity

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

func (q *passwordQueue) length() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting.size
}

func TestFloodOfLoginsDelaysOthersByOneTurn(t *testing.T) {
	t.Parallel()
	for name, flood := range map[string]func(i int) Requester{
		"one address, many names":    func(i int) Requester { return Requester{"attacker", fmt.Sprint(i)} },
		"known user, many addresses": func(i int) Requester { return Requester{fmt.Sprint(i), "ann "} },
		"same address, one name":     func(int) Requester { return Requester{"office", "admin"} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := &passwordQueue{limit: 10}
				ctx, cancel := context.WithCancel(t.Context())
				if strings.HasPrefix(name, "known") {
					q.remember(WithAccount(WithSource(ctx, "office"), "ann"))
				}
				served := make(chan string, 200)
				ask := func(r Requester) {
					go func() {
						if q.acquire(WithAccount(WithSource(ctx, r.Source), r.Account)) {
							served <- r.Account
						}
					}()
					synctest.Wait()
				}
				for i := range 100 {
					if ask(flood(i)); i == 50 {
						ask(Requester{"office", "ann"})
					}
				}
				require.Equal(t, 10, q.length())
				q.release()
				<-served
				q.release()
				require.Equal(t, "ann", <-served)

				cancel()
				synctest.Wait()
				require.Empty(t, q.waiting.children)
				q.release()
				require.True(t, q.acquire(t.Context()), "the turn was given to a check that had left")
			})
		})
	}
}
