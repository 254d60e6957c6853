package guestdata

import (
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"fmt"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
)

// RunnerScript is the runner: the script that runs the program of a job in a guest.
//
//go:embed runner.sh
var RunnerScript string

// AddRunner gives the guest of a slot with a program its runner. A rescue system gets none.
func (g *Guest) AddRunner(r state.Reader, ins *instances.Instance) {
	slot := jobs.SlotOf(r, ins.ID)
	rescued := ins.VM == instances.VMRescued || ins.Task == instances.TaskRescuing
	g.Runner = slot != nil && slot.GuestSpec(r).Program != nil && !rescued
}

// runnerFiles returns the files that only the config drive has.
func (g *Guest) runnerFiles() []File {
	if !g.Runner {
		return nil
	}
	return []File{{"kilonova/token", []byte(g.RunnerToken + "\n")}, {"kilonova/instance", []byte(g.ID + "\n")}}
}

// boothook is run by cloud-init early in each boot.
const boothook = `#cloud-boothook
#!/bin/sh
mkdir -m 700 /run/kilonova-runner || exit 0
echo %s | base64 -d >/run/kilonova-runner/runner
exec sh /run/kilonova-runner/runner install
`

// vendorData returns the operator's data, with the runner's hook after what that has for cloud-init.
func (g *Guest) vendorData() any {
	if !g.Runner {
		return orEmpty(g.VendorData)
	}
	const key = "cloud-init"
	var all map[string]json.RawMessage
	if json.Unmarshal(g.VendorData, &all) != nil || all == nil {
		all = map[string]json.RawMessage{}
	}
	var parts []json.RawMessage
	if all[key] != nil && json.Unmarshal(all[key], &parts) != nil { // a single part
		parts = []json.RawMessage{all[key]}
	}
	hook := fmt.Sprintf(boothook, base64.StdEncoding.EncodeToString([]byte(RunnerScript)))
	all[key] = encode(append(parts, encode(hook)))
	return all
}
