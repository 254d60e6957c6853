package runner

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

func TestOutcomesHaveVIFEvents(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		kind instances.OperationKind
		step instances.StepName
		err  error
		want []string
	}{
		{instances.OpBuild, instances.StepSpawn, nil, []string{"port-000001 plugged ", "port-000002 plugged "}},
		{instances.OpBuild, instances.StepSpawn, errors.New("port-000002 has no bridge"),
			[]string{"port-000002 failed port-000002 has no bridge"}},
		{instances.OpStart, instances.StepStart, errors.New("late"),
			[]string{"port-000001 failed late", "port-000002 failed late"}},
		{instances.OpAttachInterface, instances.StepPlug, nil, []string{"port-000002 plugged "}},
		{instances.OpDetachInterface, instances.StepUnplug, nil, nil}, // this driver cannot detach
		{instances.OpDelete, instances.StepDestroy, nil, []string{"port-000001 unplugged ", "port-000002 unplugged "}},
		{instances.OpStop, instances.StepStop, nil, nil},
	} {
		g := newRig(t, noImages{}, 0)
		g.r.cfg.Connect = func(context.Context, *instances.Work, instances.StepName) ([]networks.PortReport, error) {
			return nil, test.err
		}
		w := work("a", test.kind, test.step)
		w.Interfaces = []instances.Interface{{PortID: "port-000001"}, {PortID: "port-000002"}}
		w.Operation.Args.PortID = "port-000002"
		g.r.Do(w)
		var got []string
		for _, e := range next(t, g.outcomes).VIFEvents {
			got = append(got, fmt.Sprintf("%s %s %s", e.PortID, e.Change, e.Error))
		}
		require.Equal(t, test.want, got, test.kind)
	}
}

func TestVhostUserInterface(t *testing.T) {
	t.Parallel()
	spec := SpecOf(instances.Work{Instance: &instances.Instance{}, Interfaces: []instances.Interface{{PortID: "p",
		VIF: &networks.VIF{Type: networks.VIFVhostUser, Socket: "/run/vhu", Server: true}}}})
	require.Equal(t, []driver.Interface{{ID: "p",
		VhostUser: &driver.VhostUserInterface{Socket: "/run/vhu", Server: true}}}, spec.Interfaces)
}
