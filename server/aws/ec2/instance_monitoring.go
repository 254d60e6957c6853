package ec2

import (
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/ec2s"
	"github.com/kilonova-cloud/kilonova/server/compute"
)

func monitoringState(on bool) string {
	if on {
		return "enabled"
	}
	return "disabled"
}

type monitoringView struct {
	ID    string `xml:"instanceId"`
	State string `xml:"monitoring>state"`
}

type monitoringList struct {
	Instances []monitoringView `xml:"instancesSet>item"`
}

func setMonitoring(c *call, in *instanceIDs, on bool) (out monitoringList, _ error) {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(in.InstanceID))) {
		ins, err := liveInstance(c, id)
		if err != nil {
			return out, err
		}
		if _, _, err := c.Compute.Instance(c.ctx, c.caller, compute.RuleUpdate, ins.ID); err != nil {
			return out, err
		}
		record := *ec2s.GetLaunch(c.state(), ins.ID)
		record.ID, record.Monitoring = ins.ID, on
		if err := submit(c, ec2s.LaunchSet, &record); err != nil {
			return out, err
		}
		out.Instances = append(out.Instances, monitoringView{id, monitoringState(on)})
	}
	return out, nil
}

func init() {
	write("MonitorInstances", compute.RuleUpdate,
		func(c *call, in *instanceIDs) (monitoringList, error) { return setMonitoring(c, in, true) }).
		differs("Hosts measure every instance, whatever this state is. There is no CloudWatch.")
	write("UnmonitorInstances", compute.RuleUpdate,
		func(c *call, in *instanceIDs) (monitoringList, error) { return setMonitoring(c, in, false) })
}
