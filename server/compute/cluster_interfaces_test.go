package compute_test

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/internal/testwait"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/work/commands"
	"github.com/kilonova-cloud/kilonova/server/compute/api/apitest"
)

// newTwoPortCloud returns a cloud whose instance <vm> has the ports <a> and <b>.
func newTwoPortCloud(t *testing.T) *networkCloud {
	c := newNetworkCloud(t)
	c.make("a", `alice POST /v2.0/ports 201 {"port": {"network_id": "<net>"}}`)
	c.make("b", `alice POST /v2.0/ports 201 {"port": {"network_id": "<net>"}}`)
	c.boot("alice", "vm", 202, `"networks": [{"port": "<a>"}, {"port": "<b>"}]`)
	return c
}

// unplugged runs all operations and returns the ports that the host removed from the guest.
func (c *networkCloud) unplugged() (ports []string) {
	c.Core.Drive(func(op *instances.Operation) string {
		for _, i := range instances.InterfacesOn(c.Core.Stale(), op.InstanceID, op.HostID) {
			if op.Step == instances.StepUnplug && i.PortID == op.Args.PortID {
				ports = append(ports, string(i.PortID))
			}
		}
		return ""
	})
	return ports
}

func action(body string) func(*networkCloud) {
	return func(c *networkCloud) { c.call(`admin POST /servers/<vm>/action 202 ` + body) }
}

func TestDeletedPortsAreDetachedWhenTheStateAllows(t *testing.T) {
	t.Parallel()
	host := func(c *networkCloud) *instances.Host { return instances.HostByName(c.Core.Stale(), "host-1") }
	for name, test := range map[string]struct{ forbid, allow func(*networkCloud) }{
		"suspended": {action(`{"suspend": null}`), action(`{"resume": null}`)},
		"paused":    {action(`{"pause": null}`), action(`{"unpause": null}`)},
		"error":     {action(`{"os-resetState": {"state": "error"}}`), action(`{"os-resetState": {"state": "active"}}`)},
		"busy": {func(c *networkCloud) {
			c.Core.Hold = func(op *instances.Operation) bool { return op.Kind == instances.OpStop }
			action(`{"os-stop": null}`)(c)
		}, func(c *networkCloud) { c.Core.Hold = nil }},
		"unpaused on the host": {action(`{"pause": null}`), func(c *networkCloud) {
			apitest.Propose(c.t, c.Core, commands.InstanceSync, &instances.InstanceSyncRequest{
				HostID: host(c).ID, Epoch: host(c).Epoch, Now: 1, Syncs: []instances.InstanceSync{
					{InstanceID: structs.InstanceID(c.ids["vm"]), Power: instances.PowerRunning}}})
		}},
		"host down": {func(c *networkCloud) {
			down := instances.HostStatusChange{HostID: host(c).ID, Epoch: host(c).Epoch, Status: instances.HostDown}
			apitest.Propose(c.t, c.Core, commands.HostStatus, &instances.HostStatusRequest{
				Changes: []instances.HostStatusChange{down}})
		}, func(c *networkCloud) {
			apitest.Propose(c.t, c.Core, commands.HostRegister, &instances.HostRegisterRequest{Host: *host(c), Now: 1})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTwoPortCloud(t)
			test.forbid(c)
			c.Core.Drive(nil)
			c.call(`alice DELETE /v2.0/ports/<a> 204`)
			c.call(`alice DELETE /v2.0/ports/<b> 204`)
			require.Empty(t, c.unplugged())
			test.allow(c)
			require.Equal(t, []string{c.ids["a"], c.ids["b"]}, c.unplugged())
			c.call(`alice DELETE /v2.0/networks/<net> 204`)
		})
	}
}

func TestDeletedPortIsClosedAndHiddenAtOnce(t *testing.T) {
	t.Parallel()
	c := newTwoPortCloud(t)
	c.ids["address"] = c.port("a").FixedIPs[0].Address.String()
	c.call(`alice DELETE /v2.0/ports/<a> 204`)
	c.Core.Drive(func(*instances.Operation) string { return "the guest does not release the interface" })
	require.NotNil(t, c.port("a"), "the guest still needs the tap device")
	require.True(t, c.port("a").AdminDown)

	c.call(`alice GET /v2.0/ports/<a> 404`)
	c.call(`alice PUT /v2.0/ports/<a> 404 {"port": {"admin_state_up": true}}`)
	require.NotContains(t, c.call(`alice GET /v2.0/ports?device_id=<vm> 200`), c.ids["a"])
	require.NotContains(t, c.call(`alice GET /servers/<vm>/os-interface 200`), c.ids["a"])
	c.call(`alice POST /v2.0/ports 201 {"port": {"network_id": "<net>", "fixed_ips": [{"ip_address": "<address>"}]}}`)
	c.call(`alice POST /servers/<vm>/action 202 {"addSecurityGroup": {"name": "default"}}`)

	action(`{"os-stop": null}`)(c)
	require.Equal(t, []string{c.ids["a"]}, c.unplugged(), "the next operation is followed by another attempt")
	require.Nil(t, c.port("a"))
}

func TestDeletedPortGoesWithTheGuest(t *testing.T) {
	t.Parallel()
	for _, request := range []string{`DELETE /servers/<vm> 204`, `POST /servers/<vm>/action 202 {"shelve": null}`} {
		c := newTwoPortCloud(t)
		action(`{"suspend": null}`)(c)
		c.Core.Drive(nil)
		c.call(`alice DELETE /v2.0/ports/<a> 204`)
		c.call("alice " + request)
		require.Empty(t, c.unplugged())
		c.call(`alice DELETE /v2.0/ports/<b> 204`)
		c.call(`alice DELETE /v2.0/networks/<net> 204`)
	}
}

func TestActionsShowVIFEvents(t *testing.T) {
	t.Parallel()
	c := newTwoPortCloud(t)
	action(`{"reboot": {"type": "HARD"}}`)(c)
	rd := c.Core.Stale()
	op := instances.GetOperation(rd, instances.GetInstance(rd, structs.InstanceID(c.ids["vm"])).OperationID)
	o := instances.Outcome{OperationID: op.ID, Step: op.Step, Attempt: op.Attempt, Generation: op.Generation,
		Error: "failed", VIFEvents: []instances.VIFEvent{
			{PortID: "p", Change: instances.VIFFailed, At: op.StartedAt, Error: "no bridge"}}}
	apitest.Propose(t, c.Core, commands.OperationReport, &instances.OperationReportRequest{
		Outcomes: []instances.Outcome{o, o}, Now: op.StartedAt})
	require.Equal(t, o.VIFEvents, instances.GetOperation(c.Core.Stale(), op.ID).VIFEvents, "a report counts once")
	require.Regexp(t, `"event":"network-vif-plugged-p"[^}]*"result":"Error"[^}]*"traceback":"no bridge"`,
		c.call(`admin GET /servers/<vm>/os-instance-actions/`+op.RequestID+` 200`))
}

func TestDetachmentsWaitForEachOther(t *testing.T) {
	t.Parallel()
	c := newTwoPortCloud(t)
	c.Core.Drive(nil)
	var requests sync.WaitGroup
	for _, port := range []string{"<a>", "<b>"} {
		requests.Go(func() { c.call(`alice DELETE /servers/<vm>/os-interface/` + port + ` 202`) })
	}
	var unplugged []string
	require.Eventually(t, func() bool {
		unplugged = append(unplugged, c.unplugged()...)
		return len(unplugged) == 2
	}, testwait.Timeout, 100*time.Millisecond)
	requests.Wait()
	require.ElementsMatch(t, []string{c.ids["a"], c.ids["b"]}, unplugged)
}

func TestAttachmentThatADeletionCancelsIsAConflict(t *testing.T) {
	t.Parallel()
	c := newTwoPortCloud(t)
	c.Core.Drive(nil)
	var request sync.WaitGroup
	defer request.Wait()
	request.Go(func() {
		c.call(`alice POST /servers/<vm>/os-interface 409 {"interfaceAttachment": {"net_id": "<net>"}}`)
	})
	require.Eventually(t, func() bool {
		return instances.GetInstance(c.Core.Stale(), structs.InstanceID(c.ids["vm"])).OperationID != ""
	}, testwait.Timeout, time.Millisecond)
	c.call(`alice DELETE /servers/<vm> 204`)
	c.Core.Drive(nil)
}

func TestDirectPortIsNotAttached(t *testing.T) {
	t.Parallel()
	c := newTwoPortCloud(t)
	c.make("direct", `alice POST /v2.0/ports 201 {"port": {"network_id": "<net>", "binding:vnic_type": "direct"}}`)
	c.call(`alice POST /servers/<vm>/os-interface 400 {"interfaceAttachment": {"port_id": "<direct>"}}`)
}
