package notification

import (
	"reflect"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
)

// instanceChanged reports new members of server groups and, if enabled, updates of instances.
func instanceChanged(c *translation, e *event.Event) {
	ins, ok := e.Entity.(*instances.Instance)
	if !ok || e.Deleted {
		return
	}
	before, _ := e.Before.(*instances.Instance)
	if before == nil && ins.ServerGroupID != "" {
		c.emitMemberAdded(ins)
	}
	if c.settings.NotifyOnStateChange != NoUpdates {
		c.emitUpdate(before, ins)
	}
}

// emitUpdate sends instance.update by Nova's rules (nova/notifications/base.py, send_update): a
// change of a selected state has the old and the new state in its payload, any other change only
// the current state.
func (c *translation) emitUpdate(before, ins *instances.Instance) {
	old := ins
	switch {
	case before == nil:
		old = &instances.Instance{}
	case before.VM != ins.VM, c.settings.NotifyOnStateChange == OnVMAndTaskStates && before.Task != ins.Task:
		old = before
	case !c.visible(before, ins):
		return
	}
	op := c.operation(ins.OperationID)
	if op == nil && before != nil {
		op = c.operation(before.OperationID)
	}
	data := c.instanceData(ins, op)
	data["state_update"] = stateUpdate(old.VM, ins.VM, old.Task, ins.Task)
	data["audit_period"] = c.currentPeriod(ins.UpdatedAt)
	data["tags"] = stringList(ins.Tags)
	data["old_display_name"] = nil
	if before != nil && before.Name != ins.Name {
		data["old_display_name"] = before.Name
	}
	by := publisher(binaryAPI, "")
	if before != nil && ins.Host != "" &&
		(before.VM != ins.VM || before.Task != ins.Task || before.Power != ins.Power) {
		by = publisher(binaryCompute, ins.Host)
	}
	c.emit(draft{event: "instance.update", publisher: by, payload: object("InstanceUpdatePayload", "2.1", data),
		when:    ins.UpdatedAt,
		project: ins.ProjectID, user: ins.UserID})
}

// visible reports whether the API shows a difference between a and b apart from updated_at.
func (c *translation) visible(a, b *instances.Instance) bool {
	if a.AccessIPv4 != b.AccessIPv4 || a.AccessIPv6 != b.AccessIPv6 || !reflect.DeepEqual(stringList(a.Tags),
		stringList(b.Tags)) {
		return true
	}
	x, y := c.instanceData(a, nil), c.instanceData(b, nil)
	delete(x, "updated_at")
	delete(y, "updated_at")
	return !reflect.DeepEqual(x, y)
}
