package job

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

const (
	// A host has logTimeout to send a log, and the servers have storeTimeout to store it. Other jobs wait meanwhile.
	logTimeout, storeTimeout = 5 * time.Second, 10 * time.Second
	// logPatience is how long the result of a command waits for its output.
	logPatience = 10 * time.Minute
	// maxLog is the number of bytes that a slot has of a console that the object store could not take.
	maxLog = 4 << 10
)

// collect keeps the logs of a slot whose guest has ended.
func (s *Service) collect(ctx context.Context, rd state.Reader, st *step) error {
	console, err := s.keepLog(ctx, rd, st.slot)
	if err != nil && st.needsLog {
		return structs.Errorf(structs.KindUnavailable, "keep the log: %v", err)
	}
	if err != nil {
		st.log, st.logErr = slices.Clone(console[max(0, len(console)-maxLog):]), err
	}
	if err != nil && st.slot.Spec(rd).Program != nil {
		st.log = append(st.log, "\n[kilonova: the output could not be kept; this is the end of the console]\n"...)
	}
	return nil
}

// keepLog copies the output and the console of a slot's guest to the object store. It returns the console, also
// after an error.
func (s *Service) keepLog(ctx context.Context, rd state.Reader, slot *jobs.Slot) (console []byte, err error) {
	ins := instances.GetInstance(rd, slot.InstanceID)
	if ins != nil && ins.VM == instances.VMShelvedOffloaded {
		return nil, errors.New("the instance is shelved")
	}
	if ins == nil || ins.Deleted() || ins.HostID == "" {
		return nil, nil
	}
	h := instances.GetHost(rd, ins.HostID)
	if h == nil || h.Status != instances.HostUp {
		return nil, errors.New("the guest's host is not up")
	}
	reading, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	out := &jobs.Output{}
	if slot.Spec(rd).Program != nil {
		if out, err = s.Output(reading, ins, 0); err != nil {
			return nil, err
		}
	}
	console, _ = s.core.ConsoleOutput(reading, ins, s.Compute.ConsoleLineLimit) // not every guest has one
	if s.Objects == nil {
		return console, errors.New("this server has no object store for logs")
	}
	return console, s.store(ctx, slices.Concat(out.Data, console), &jobs.KeptLog{Key: slot.Key, Version: slot.Version,
		Run: slot.Run, Group: slot.Group, Slot: slot.Name(), InstanceID: ins.ID, OutputSize: int64(len(out.Data)),
		OutputEnd: out.End, CreatedAt: s.Compute.Time()})
}

func (s *Service) store(ctx context.Context, data []byte, l *jobs.KeptLog) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	w, err := s.Objects.Create(ctx, int64(len(data)))
	if err != nil {
		return err
	}
	defer w.Close()
	if _, err := w.Write(data); err != nil {
		return err
	}
	if l.Data, err = w.Spread(ctx); err != nil {
		return err
	}
	_, err = jobs.LogKeep.Propose(ctx, s.core, l)
	return err
}

// keepFailedLogs keeps the logs of up to maxLogs slots of a version that has failed, first of those that are not
// available. It comes before the steps of a turn, which may revert them. A leader tries once for each failure,
// because a revert must not wait for a host.
func (s *Service) keepFailedLogs(ctx context.Context, v *view) error {
	var calls errgroup.Group
	for d := range jobs.Deployments(v.rd, v.job.Key) {
		cancelled := d.Status == jobs.DeploymentCancelled // a user may revert before the deadline
		if !cancelled && d.Status != jobs.DeploymentFailed {
			continue
		}
		if !v.isNew(mark{what: "failure", run: d.Version, n: d.ModifyIndex}) {
			continue
		}
		var first, rest []*jobs.Slot
		for slot := range jobs.Slots(v.rd, v.job.Key) {
			kept := jobs.LastKeptLog(v.rd, slot.Key, slot.Name(), d.Version, slot.InstanceID)
			switch {
			case slot.Version != d.Version || slot.InstanceID == "":
			case kept != nil && kept.ModifyIndex > d.ModifyIndex:
			case cancelled && !slot.Trial:
			case slot.State == jobs.SlotAvailable:
				rest = append(rest, slot)
			default:
				first = append(first, slot)
			}
		}
		all := append(first, rest...)
		for _, slot := range all[:min(len(all), maxLogs)] {
			calls.Go(func() error {
				return duty.Guard(ctx, func() error {
					_, err := s.keepLog(ctx, v.rd, slot)
					return err
				})
			})
		}
	}
	return calls.Wait()
}
