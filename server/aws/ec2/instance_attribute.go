package ec2

import (
	"bytes"
	"context"
	"encoding/base64"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/volumes"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// ruleUserData allows reading the user data of instances and launch templates, which often has secrets.
var ruleUserData = policy.Define("ec2:user_data", "rule:project_member_or_admin")

func describeInstanceAttribute(c *call, in *struct {
	InstanceID, Attribute string `form:",required"`
}) (out oneAttribute, _ error) {
	ins, err := vms.find(c, in.InstanceID)
	if err != nil {
		return out, err
	}
	v := viewInstance(c, ins)
	out = oneAttribute{idName: "instanceId", id: v.ID, name: in.Attribute, value: map[string]any{
		"instanceType":                      textAttribute{v.Type},
		"kernel":                            textAttribute{v.KernelID},
		"ramdisk":                           textAttribute{v.RamdiskID},
		"rootDeviceName":                    textAttribute{v.RootDeviceName},
		"userData":                          textAttribute{base64.StdEncoding.EncodeToString(ins.UserData)},
		"instanceInitiatedShutdownBehavior": textAttribute{"stop"},
		"sriovNetSupport":                   textAttribute{},
		"productCodes":                      struct{}{},
		"disableApiTermination":             setting[bool]{ins.Lifecycle.Has(instances.NoDelete)},
		"disableApiStop":                    setting[bool]{ins.Lifecycle.Has(instances.NoStop)},
		"sourceDestCheck":                   setting[bool]{v.SourceDestCheck},
		"ebsOptimized":                      setting[bool]{},
		"enaSupport":                        setting[bool]{},
		"enclaveOptions":                    enclaveOptions{},
		"blockDeviceMapping":                itemList[instanceMapping]{v.Mappings},
		"groupSet":                          itemList[groupRef]{v.Groups},
	}[in.Attribute]}
	switch {
	case out.value == nil:
		err = unknownAttribute(in.Attribute)
	case in.Attribute == "userData":
		err = c.caller.Authorize(ruleUserData, policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID})
	}
	return out, err
}

type enclaveOptions struct {
	Enabled bool `xml:"enabled" only:"false"`
}

// instanceAttributes are those that can be changed, one at a time.
type instanceAttributes struct {
	InstanceType, UserData                                 *textAttribute
	DisableAPITermination, DisableAPIStop, SourceDestCheck *setting[bool]
	GroupID                                                []string
	BlockDeviceMapping                                     []struct {
		DeviceName string `form:",required"`
		Ebs        struct {
			VolumeID            string
			DeleteOnTermination *bool
		}
	}
	InstanceInitiatedShutdownBehavior *struct {
		Value string `only:"stop" lacks:"terminate"`
	}
	EbsOptimized, EnaSupport *alwaysOff
	EnclaveOptions           *enclaveOptions
	// These can only be given the values that they have.
	Kernel, Ramdisk, SriovNetSupport, RootDeviceName, ProductCodes *textAttribute
}

type modifyInstanceInput struct {
	InstanceID       string `form:",required"`
	Attribute, Value string // the older form of the others
	instanceAttributes
}

// isSet has each attribute by its name in the parameter Attribute.
func (a *instanceAttributes) isSet() map[string]bool {
	return map[string]bool{
		"instanceType":                      a.InstanceType != nil,
		"userData":                          a.UserData != nil,
		"disableApiTermination":             a.DisableAPITermination != nil,
		"disableApiStop":                    a.DisableAPIStop != nil,
		"sourceDestCheck":                   a.SourceDestCheck != nil,
		"groupSet":                          a.GroupID != nil,
		"blockDeviceMapping":                a.BlockDeviceMapping != nil,
		"instanceInitiatedShutdownBehavior": a.InstanceInitiatedShutdownBehavior != nil,
		"ebsOptimized":                      a.EbsOptimized != nil,
		"enaSupport":                        a.EnaSupport != nil,
		"enclaveOptions":                    a.EnclaveOptions != nil,
		"kernel":                            a.Kernel != nil,
		"ramdisk":                           a.Ramdisk != nil,
		"sriovNetSupport":                   a.SriovNetSupport != nil,
		"rootDeviceName":                    a.RootDeviceName != nil,
		"productCodes":                      a.ProductCodes != nil,
	}
}

// given returns the names of the attributes that are set.
func (a *instanceAttributes) given() (names []string) {
	for name, set := range a.isSet() { // order-free
		if set {
			names = append(names, name)
		}
	}
	return names
}

// attribute returns the one change of a request. If the request has both forms, they must agree.
func (in *modifyInstanceInput) attribute(hasValue bool) (instanceAttributes, error) {
	a := in.instanceAttributes
	isNamed := func(name string) bool { return strings.EqualFold(name, in.Attribute) }
	if in.Attribute != "" && !slices.ContainsFunc(slices.Collect(maps.Keys(a.isSet())), isNamed) {
		return a, unknownAttribute(in.Attribute)
	}
	if hasValue {
		if in.Attribute == "" {
			return a, combination("Value needs the parameter Attribute.")
		}
		var older instanceAttributes
		if err := decodeForm(url.Values{in.Attribute + ".Value": {in.Value}}, &older); err != nil {
			return a, err
		}
		if len(a.given()) > 0 && !reflect.DeepEqual(a, older) {
			return a, combination("Attribute and Value contradict the other parameters.")
		}
		a = older
	}
	names := a.given()
	if len(names) != 1 || (in.Attribute != "" && !isNamed(names[0])) {
		return a, combination("The request must change exactly one attribute.")
	}
	return a, nil
}

// modifyInstanceAttribute returns the UUID of an instance whose type is being changed, and the flavor's id.
func modifyInstanceAttribute(c *call, in *modifyInstanceInput) ([]string, error) {
	ins, err := liveInstance(c, in.InstanceID)
	if err != nil {
		return nil, err
	}
	a, err := in.attribute(c.parameters().Has("Value"))
	switch {
	case err != nil:
		return nil, err
	case a.InstanceType != nil:
		return changeInstanceType(c, ins, a.InstanceType.Value)
	case a.UserData != nil:
		data, err := decodeUserData(a.UserData.Value)
		if err != nil {
			return nil, err
		}
		// Without the right to read the data, success would confirm a guess.
		owner := policy.Target{ProjectID: ins.ProjectID, UserID: ins.UserID}
		if c.caller.Can(ruleUserData, owner) && bytes.Equal(data, ins.UserData) {
			return nil, nil
		}
		return nil, c.Compute.SetUserData(c.ctx, c.caller, ins.ID, data)
	case a.DisableAPITermination != nil:
		return nil, protect(c, ins, instances.NoDelete, a.DisableAPITermination.Value)
	case a.DisableAPIStop != nil:
		return nil, protect(c, ins, instances.NoStop, a.DisableAPIStop.Value)
	case a.SourceDestCheck != nil || a.GroupID != nil:
		p, err := namedInterface(c, "", in.InstanceID)
		if err != nil {
			return nil, err
		}
		change := portChange{SourceDestCheck: a.SourceDestCheck, SecurityGroupID: a.GroupID}
		return nil, change.apply(c, p)
	}
	v := viewInstance(c, ins)
	differs := func(given *textAttribute, value string) bool { return given != nil && given.Value != value }
	if differs(a.Kernel, v.KernelID) || differs(a.Ramdisk, v.RamdiskID) || differs(a.SriovNetSupport, "") ||
		differs(a.RootDeviceName, v.RootDeviceName) || differs(a.ProductCodes, "") {
		return nil, unsupported("The attribute %s cannot be changed.", a.given()[0])
	}
	return nil, a.changeMappings(c, ins)
}

func protect(c *call, ins *instances.Instance, rule instances.Lifecycle, on bool) error {
	if on {
		return c.Compute.SetLifecycle(c.ctx, c.caller, ins.ID, 0, rule)
	}
	return c.Compute.SetLifecycle(c.ctx, c.caller, ins.ID, rule, 0)
}

func (a *instanceAttributes) changeMappings(c *call, ins *instances.Instance) error {
	attached, wanted := instanceDisks(c, ins.ID), map[int]bool{}
	for _, m := range a.BlockDeviceMapping {
		i := slices.IndexFunc(attached, func(a *volumes.Attachment) bool {
			return sameDevice(ec2s.DeviceName(c.state(), a), m.DeviceName) &&
				(m.Ebs.VolumeID == "" || m.Ebs.VolumeID == shortID("vol", a.VolumeID))
		})
		if i < 0 {
			return refuse("InvalidInstanceAttributeValue", "No such volume is currently mapped at %s", m.DeviceName)
		}
		if value := m.Ebs.DeleteOnTermination; value != nil {
			if earlier, ok := wanted[i]; ok && earlier != *value {
				return combination("The device %s is given two values of DeleteOnTermination.", m.DeviceName)
			}
			wanted[i] = *value
		}
		id := string(attached[i].VolumeID)
		if err := c.Compute.UpdateAttachment(c.ctx, c.caller, ins.ID, id, compute.AttachmentChange{VolumeID: id,
			DeleteOnTermination: m.Ebs.DeleteOnTermination}); err != nil {
			return err
		}
	}
	return nil
}

func changeInstanceType(c *call, ins *instances.Instance, name string) ([]string, error) {
	f, err := flavorByName(c, name)
	switch {
	case name == ins.Flavor.Name && !resizing(c.state(), ins) && (err != nil || stateOf(c, ins) != stateStopped):
		return nil, nil // it has that type, even if the flavor was deleted
	case err != nil:
		return nil, err
	case stateOf(c, ins) != stateStopped:
		return nil, refuse("IncorrectInstanceState", "The instance '%s' is not in the 'stopped' state.", vms.id(ins))
	case resizing(c.state(), ins) && awaitResize(c, ins.ID) != nil:
		return nil, structs.Changedf("The type of the instance has changed.")
	case f.ID == ins.Flavor.ID && f.CreatedAt == ins.Flavor.CreatedAt:
		return nil, nil
	}
	return []string{string(ins.ID), string(f.ID)}, c.Compute.ResizeStopped(c.ctx, c.caller, ins.ID, string(f.ID))
}

// instanceModified waits for a new type, because clients start the instance next, and never ask how it ended.
func instanceModified(c *call, in *modifyInstanceInput, ids []string) (done, error) {
	if len(ids) == 0 {
		return result(nil)
	}
	if ins := awaitResize(c, structs.InstanceID(ids[0])); ins != nil && string(ins.Flavor.ID) != ids[1] {
		return done{}, refuse("InsufficientInstanceCapacity", "No host could give the instance '%s' that type. Its "+
			"actions in Compute say why.", in.InstanceID)
	}
	return result(nil)
}

func resizing(r state.Reader, ins *instances.Instance) bool {
	kind := operationOf(r, ins)
	return kind == instances.OpResize || kind == instances.OpConfirmResize
}

// resizeWait is less than the minute for which clients wait for an answer.
const resizeWait = 45 * time.Second

// awaitResize returns an instance as soon as it is not being resized, or nil after resizeWait.
func awaitResize(c *call, id structs.InstanceID) *instances.Instance {
	ctx, cancel := context.WithTimeout(c.ctx, resizeWait)
	defer cancel()
	for {
		watch := state.NewWatchSet()
		r := c.Core.Stale().Watching(watch)
		if ins := instances.GetInstance(r, id); ins == nil || !resizing(r, ins) {
			return ins
		}
		if watch.Wait(ctx) != nil {
			return nil
		}
	}
}

func init() {
	read("DescribeInstanceAttribute", compute.RuleListDetail, describeInstanceAttribute).
		differs("`userData` needs the rule `ec2:user_data`, which readers lack.")
	create("ModifyInstanceAttribute", compute.RuleUpdate, modifyInstanceAttribute, instanceModified).
		on(structs.KindConflict, "IncorrectInstanceState").on(structs.KindQuota, "InstanceLimitExceeded").
		differs("`DisableApiTermination` and `DisableApiStop` hold in every API. The user data of an instance with a " +
			"config drive cannot be changed.")
}
