package problem

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike"
	"github.com/kilonova-cloud/kilonova/nomadlike/blob/objectstore"
	"github.com/kilonova-cloud/kilonova/nomadlike/coretest"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/federation"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// cloud is a core with one server and the host h, on which all is well. Tests write its rows and answers.
type cloud struct {
	*coretest.Core
	answers
	t      testing.TB
	finder *Finder
}

// answers has what the scans learn from outside of the state.
type answers struct {
	server    *structs.ServerIdentity
	successor structs.ServerID
	regions   []federation.Status
	lost      []objectstore.LostObject
	lostErr   error
}

func goodAnswers() answers { return answers{server: &structs.ServerIdentity{Name: "one"}} }

func newCloud(t testing.TB) *cloud {
	c := &cloud{Core: coretest.New(), answers: goodAnswers(), t: t}
	c.finder = New(c, Options{Regions: func(context.Context) []federation.Status { return c.regions },
		LostObjects: func(context.Context) ([]objectstore.LostObject, error) { return c.lost, c.lostErr }})
	c.put("hosts", goodHost("h"))
	return c
}

func goodHost(id string) *instances.Host {
	return &instances.Host{ID: structs.HostID(id), Name: "node-" + id, Status: instances.HostUp, DriverHealthy: true}
}

func (c *cloud) Survey(context.Context) []nomadlike.PeerStatus {
	return []nomadlike.PeerStatus{{Peer: nomadlike.Peer{ID: "s1", Addr: "10.0.0.1:4747"}, Answer: c.server,
		Successor: c.successor}}
}

// put adds rows to a table, without the checks of commands.
func (c *cloud) put(table string, rows ...any) {
	c.Write(func(tx *state.Txn) {
		for _, row := range rows {
			tx.Undo([]state.Change{{Table: table, Before: row}})
		}
	})
}

// list runs all scans first.
func (c *cloud) list(q Query) *api.ProblemList {
	for _, s := range c.finder.scans {
		c.finder.scanOnce(c.t.Context(), s)
	}
	c.finder.notBefore = time.Time{} // a busy machine makes any list costly
	list, err := c.finder.List(c.t.Context(), q)
	require.NoError(c.t, err)
	return list
}

func (c *cloud) all() []api.CloudProblem { return c.list(Query{Cloud: true}).Problems }
