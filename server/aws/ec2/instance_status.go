package ec2

import (
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

type systemStatus struct {
	Status       string `xml:"status" filter:"system-status.status"`
	Check        string `xml:"details>item>name"`
	Reachability string `xml:"details>item>status" filter:"system-status.reachability"`
}

type guestStatus struct {
	Status       string `xml:"status" filter:"instance-status.status"`
	Check        string `xml:"details>item>name"`
	Reachability string `xml:"details>item>status" filter:"instance-status.reachability"`
}

type instanceStatusView struct {
	ID     string        `xml:"instanceId"`
	Zone   string        `xml:"availabilityZone" filter:"availability-zone,availability-zone-id"`
	State  instanceState `xml:"instanceState"`
	System systemStatus  `xml:"systemStatus"`
	Guest  guestStatus   `xml:"instanceStatus"`
}

func viewInstanceStatus(c *call, ins *instances.Instance) instanceStatusView {
	v := instanceStatusView{ID: vms.id(ins), Zone: zoneOfInstance(ins), State: stateOf(c, ins)}
	check := func(passed bool) systemStatus {
		switch {
		case v.State != stateRunning:
			return systemStatus{"not-applicable", "reachability", "insufficient-data"}
		case passed:
			return systemStatus{"ok", "reachability", "passed"}
		}
		return systemStatus{"impaired", "reachability", "failed"}
	}
	h := instances.GetHost(c.state(), ins.HostID)
	up := h != nil && h.Status != instances.HostDown && !h.ForcedDown
	v.System, v.Guest = check(up), guestStatus(check(up && ins.Power != instances.PowerCrashed))
	return v
}

type instanceStatusList struct {
	Statuses []instanceStatusView `xml:"instanceStatusSet>item"`
	paged
}

func describeInstanceStatus(c *call, in *struct {
	instancesInput
	IncludeAllInstances bool
}) (out instanceStatusList, err error) {
	if !in.IncludeAllInstances {
		in.Filter = append(in.Filter, filter{"instance-state-name", []string{stateRunning.Name}})
	}
	out.Statuses, out.paged, err = describe(c, vms, in.InstanceID, in.listing, viewInstanceStatus)
	return out, err
}

type creditView struct {
	ID      string `xml:"instanceId" filter:"instance-id"`
	Credits string `xml:"cpuCredits"`
}

type creditList struct {
	Credits []creditView `xml:"instanceCreditSpecificationSet>item"`
	paged
}

// describeCredits answers as AWS does for types that are not burstable.
func describeCredits(c *call, in *instancesInput) (out creditList, _ error) {
	all, err := vms.findAll(c, in.InstanceID)
	if err == nil {
		out.Credits, out.paged, err = page(in.listing, all, vms.id,
			func(ins *instances.Instance) creditView { return creditView{vms.id(ins), "standard"} })
	}
	return out, err
}

type profileAssociation struct{}

type profileAssociationList struct {
	Associations struct{} `xml:"iamInstanceProfileAssociationSet"`
}

func describeProfileAssociations(_ *call, in *struct {
	listing
	AssociationID []string
}) (out profileAssociationList, err error) {
	if len(in.AssociationID) > 0 {
		return out, refuse("InvalidAssociationID.NotFound", "The association ID '%s' does not exist",
			in.AssociationID[0])
	}
	_, _, err = page(in.listing, nil, itself, func(string) profileAssociation { return profileAssociation{} })
	return out, err
}

func init() {
	read("DescribeInstanceStatus", compute.RuleListDetail, describeInstanceStatus).
		differs("`ok` says that the host is up and runs the guest, not that the guest has booted.")
	read("DescribeInstanceCreditSpecifications", compute.RuleListDetail, describeCredits).
		differs("No instance type is burstable.")
	read("DescribeIamInstanceProfileAssociations", compute.RuleListDetail, describeProfileAssociations).
		differs("There are none.")
}
