// Package probe runs the driver on a Hyper-V host, and compares the host with what the simulator assumes.
// It uses only VMs and private switches of its own, and removes them.
package probe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// Prefix begins the names of the probe's VMs, switches and directories.
const Prefix = "kilonova-probe-"

const (
	stepTimeout  = 5 * time.Minute
	pollInterval = 100 * time.Millisecond
)

// Outcome says whether an assumption holds.
type Outcome string

// The outcomes of a step.
const (
	Confirmed  Outcome = "confirmed"
	Wrong      Outcome = "wrong"
	NotReached Outcome = "not reached" // its preparation failed, or the run was interrupted
)

// Result is the result of one step.
type Result struct {
	Step    string  `json:"step"`
	Outcome Outcome `json:"outcome"`
	Assumed string  `json:"assumed"`
	Seen    string  `json:"seen"` // for NotReached, the reason
}

// Report is the result of Run.
type Report struct {
	Windows string `json:"windows"` // edition and version
	// Driver has the results of the driver's own calls. Instances work only if all are confirmed.
	Driver []Result `json:"driver"`
	// Results has the assumptions of the simulator. The driver does not depend on most of them.
	Results []Result `json:"results"`
}

// Config is what Run needs beside the host.
type Config struct {
	TempDir  string
	Settings json.RawMessage // of the driver, whose directories are replaced; may be nil
	// WriteConfigDrive makes a config drive as the agent does.
	WriteConfigDrive func(path string) error
}

// Count returns the number of assumptions with an outcome.
func (r *Report) Count(outcome Outcome) (n int) {
	for _, result := range r.Results {
		if result.Outcome == outcome {
			n++
		}
	}
	return n
}

// step is one assumption. run returns what it saw, with any details after ": ". If assumed ends in
// " with TEXT", the details must contain TEXT.
type step struct {
	name, assumed string
	run           func(*prober) string
}

// prober makes the calls of one step. After the first failure of a preparation, they have no effect.
type prober struct {
	service wmi.Service
	machine wmi.Machine
	// ctx outlasts an interrupt, so that no call is still in progress during the cleanup.
	ctx         context.Context
	interrupted func() error
	dir         string
	files       int // that have been named in dir
	err         error
}

// Run runs all steps, each with new VMs in a new directory below TempDir. It first removes what a
// killed run has left, so two runs must not overlap. When ctx ends, the remaining steps are not
// reached. The report is never nil; an error says what could not be prepared or removed.
func Run(ctx context.Context, service wmi.Service, machine wmi.Machine, config Config) (*Report, error) {
	report := &Report{Results: []Result{}}
	// TEMP often has a short name such as ADMINI~1, and the driver knows its VMs by their directory.
	tempDir, err := filepath.EvalSymlinks(config.TempDir)
	if err != nil {
		return report, err
	}
	with := func(interrupted func() error, f func(*prober)) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepTimeout)
		defer cancel()
		p := &prober{service: service, machine: machine, ctx: ctx, interrupted: interrupted}
		f(p)
		return p.err
	}
	cleanUp := func() error { return with(context.Background().Err, func(p *prober) { p.cleanUp(tempDir) }) }
	err = with(context.Background().Err, func(p *prober) {
		system := p.one(wmi.CIMV2, "SELECT Caption, Version FROM Win32_OperatingSystem")
		report.Windows = text(system, "Caption") + " " + text(system, "Version")
		p.serviceOf(management) // without rights, lists are empty and the cleanup would see nothing
	})
	if err == nil {
		err = cleanUp()
	}
	try := func(s step) Result {
		result := Result{Step: s.name, Outcome: NotReached, Assumed: s.assumed}
		reason := errors.Join(err, ctx.Err())
		if reason == nil {
			reason = with(ctx.Err, func(p *prober) {
				if p.dir, p.err = os.MkdirTemp(tempDir, Prefix); p.err == nil {
					p.check(machine.Grant(p.dir))
					result.Seen = s.run(p)
				}
			})
			err = cleanUp()
		}
		if reason != nil {
			result.Seen = reason.Error()
		} else {
			result.Outcome = judge(s.assumed, result.Seen)
		}
		result.Seen = strings.Join(strings.Fields(result.Seen), " ")
		return result
	}
	for _, s := range driverSteps(config) {
		report.Driver = append(report.Driver, try(s))
	}
	for _, s := range steps() {
		report.Results = append(report.Results, try(s))
	}
	return report, err
}

func judge(assumed, seen string) Outcome {
	want, part, _ := strings.Cut(assumed, " with ")
	got, details, _ := strings.Cut(seen, ": ")
	if got == want && strings.Contains(strings.ToUpper(details), strings.ToUpper(part)) {
		return Confirmed
	}
	return Wrong
}

// dirOf returns the directory of a VM, and whether a probe has made it. The name alone is no proof.
func dirOf(settings wmi.Object) (dir string, ours bool) {
	name, dir := text(settings, "ElementName"), text(settings, "ConfigurationDataRoot")
	if name == GuestName {
		dir = filepath.Dir(dir)
	} else if !strings.HasPrefix(name, Prefix) {
		return "", false
	}
	return dir, strings.HasPrefix(filepath.Base(dir), Prefix)
}

// cleanUp removes all VMs, switches and directories of probes. It retries, because a job or a merge
// can still be in progress.
func (p *prober) cleanUp(tempDir string) {
	dirs := map[string]bool{}
	entries, _ := os.ReadDir(tempDir) // MkdirTemp reports a bad directory
	for _, entry := range entries {
		if entry.IsDir() && strings.HasPrefix(entry.Name(), Prefix) {
			dirs[filepath.Join(tempDir, entry.Name())] = true
		}
	}
	for {
		p.err = nil
		for _, settings := range p.query("Msvm_VirtualSystemSettingData", "ElementName LIKE "+wmi.Prefix("kilonova-")+
			" AND VirtualSystemType = 'Microsoft:Hyper-V:System:Realized'") {
			if dir, ok := dirOf(settings); ok {
				dirs[dir] = true
				v := p.load(settings)
				v.request(off) // refused if it is off
				p.must(v.destroy())
			}
		}
		for _, s := range p.query("Msvm_VirtualEthernetSwitch", "ElementName = "+wmi.Quote(switchName)) {
			p.must(p.call(switches, "DestroySystem", wmi.Values{"AffectedSystem": s.Path}))
		}
		for dir := range dirs {
			if p.err == nil {
				p.check(p.machine.Remove(dir))
			}
		}
		if err := p.err; err == nil {
			return
		} else if !p.pause() {
			p.err = fmt.Errorf("remove the VMs and directories %s...: %w", Prefix, err)
			return
		}
	}
}
