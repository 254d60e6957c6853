package ec2

import (
	"iter"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

// terminatedFor is how long a deleted instance stays listed.
const terminatedFor = time.Hour

// vms is the kind of instances. It includes those that were terminated lately; see liveInstance. The state
// machine chooses the id, so the id of an instance in a batch that is not committed may change.
var vms = newKind(kind[instances.Instance]{prefix: "i", resourceType: "instance", errorName: "InstanceID",
	table: "instances", tagRule: compute.RuleUpdate, all: projectInstances,
	uuid:   func(i *instances.Instance) string { return string(i.ID) },
	format: func(i *instances.Instance) string { return ec2s.InstanceID(i.Num) },
	lookup: func(c *call, id string) *instances.Instance {
		num, err := strconv.ParseInt(strings.TrimPrefix(id, "i-"), 16, 64)
		if err != nil || ec2s.InstanceID(num) != id {
			return nil
		}
		return instances.InstanceByNum(c.state(), num)
	},
	visible: func(c *call, i *instances.Instance) bool {
		return i.ProjectID == c.project && (i.Counts() || i.DeletedAt.Add(terminatedFor) > c.now())
	},
	rename: func(c *call, i *instances.Instance, name string) error {
		if name = resourceName(name); name == "" || !i.Counts() {
			return nil
		}
		return c.Compute.Update(c.ctx, c.caller, i.ID, compute.UpdateSpec{Name: &name})
	}})

// resourceName returns the tag Name as a name that the OpenStack APIs allow.
func resourceName(tag string) string {
	name := []rune(strings.Join(strings.FieldsFunc(tag, func(r rune) bool { return !unicode.IsPrint(r) }), " "))
	return strings.TrimSpace(string(name[:min(len(name), 240)])) // Compute appends a number to the names of several
}

func projectInstances(c *call) iter.Seq[*instances.Instance] {
	return func(yield func(*instances.Instance) bool) {
		for i := range instances.Instances(c.state(), c.project) {
			if !yield(i) {
				return
			}
		}
		for i := range instances.DeletedInstances(c.state(), c.project) {
			if !yield(i) {
				return
			}
		}
	}
}

// liveInstance returns the instance with an id, unless it is terminated.
func liveInstance(c *call, id string) (*instances.Instance, error) {
	i, err := vms.find(c, id)
	if err == nil && !i.Counts() {
		return nil, refuse("IncorrectInstanceState", "The instance '%s' is terminated.", id)
	}
	return i, err
}

// instanceID returns the id of one of the project's instances, or "" if there is none with the UUID.
func instanceID(c *call, uuid structs.InstanceID) string {
	if i := instances.GetInstance(c.state(), uuid); i != nil && i.ProjectID == c.project {
		return vms.id(i)
	}
	return ""
}
