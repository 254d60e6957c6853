package job

import (
	"cmp"
	"context"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/compute"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// Log returns the output of a slot's command, or the console of its guest. It asks the guest's host, unless the
// servers have kept the log.
func (s *Service) Log(ctx context.Context, caller policy.Caller, name, slotName string,
	o api.LogOptions) (l api.SlotLog, err error) {
	if err := cmp.Or(caller.Authorize(RuleLog, caller.Own()),
		caller.Authorize(compute.RuleConsoleOutput, caller.Own())); err != nil {
		return l, err
	}
	rd, err := s.core.Read(ctx)
	if err != nil {
		return l, err
	}
	j, err := Find(rd, caller, name)
	if err != nil {
		return l, err
	}
	id := structs.InstanceID(o.InstanceID)
	slot, missing := findSlot(rd, j, slotName)
	present := slot != nil && slot.InstanceID != "" && slot.InstanceID == cmp.Or(id, slot.InstanceID) &&
		slot.Version == cmp.Or(o.Version, slot.Version)
	if present {
		id = slot.InstanceID
	}
	kept := jobs.LastKeptLog(rd, j.Key, slotName, o.Version, id)
	newest := slot != nil && o.Version == 0 && (present || id == "")
	switch {
	case newest && slot.Log != nil:
		l.Output = string(slot.Log)
	case present && (slot.Run == 0 || kept == nil):
		l, err = s.liveLog(ctx, caller, rd, slot, o)
	case newest && (slot.Run == 0 || kept == nil): // it has no guest
	case kept != nil:
		l, err = s.keptLog(ctx, rd, kept, o)
	case missing != nil:
		err = missing
	default:
		err = structs.Errorf(structs.KindNotFound, "slot %s has no such log: only those of runs and of failed "+
			"versions are kept", slotName)
	}
	l.Output = tail(l.Output, o.Tail)
	return l, err
}

func (s *Service) liveLog(ctx context.Context, caller policy.Caller, rd state.Reader, slot *jobs.Slot,
	o api.LogOptions) (api.SlotLog, error) {
	l := api.SlotLog{InstanceID: string(slot.InstanceID)}
	if o.Console || slot.GuestSpec(rd).Program == nil {
		console, err := s.Compute.ConsoleOutput(ctx, caller, slot.InstanceID, -1)
		l.Output = string(console)
		return l, err
	}
	l.Offset = &o.Offset
	ins := instances.GetInstance(rd, slot.InstanceID)
	if ins != nil && ins.VM == instances.VMShelvedOffloaded {
		return l, conflict("the instance of slot %s is shelved, and sends its log when it runs again", slot.Name())
	}
	if ins == nil || ins.Deleted() || ins.HostID == "" {
		return l, nil
	}
	out, err := s.Output(ctx, ins, o.Offset)
	if err != nil { // its text may name the host
		return l, conflict("the host of slot %s does not answer", slot.Name())
	}
	held := incompleteEnd(out.Data) // JSON would spoil a letter that two answers share
	l.Output, l.Offset = string(out.Data[:len(out.Data)-held]), new(out.End-int64(held))
	return l, nil
}

// incompleteEnd returns the number of bytes at the end of a text that only begin a letter.
func incompleteEnd(text []byte) int {
	for n := min(len(text), utf8.UTFMax-1); n > 0; n-- {
		if !utf8.FullRune(text[len(text)-n:]) {
			return n
		}
	}
	return 0
}

func (s *Service) keptLog(ctx context.Context, rd state.Reader, kept *jobs.KeptLog,
	o api.LogOptions) (api.SlotLog, error) {
	l := api.SlotLog{InstanceID: string(kept.InstanceID)}
	from, to := kept.OutputSize, kept.Data.Size
	if !o.Console && jobs.GetVersion(rd, kept.Key, kept.Version).Group(kept.Group).Program != nil {
		from, to = 0, kept.OutputSize
		l.Offset = new(max(kept.OutputEnd, o.Offset))
		if o.Offset > 0 {
			from = max(0, to-(kept.OutputEnd-o.Offset))
		}
	}
	if from >= to {
		return l, nil
	}
	r, err := s.Objects.Open(ctx, []objects.Piece{kept.Data}, from, to-from)
	if err != nil {
		return l, err
	}
	defer r.Close()
	text, err := io.ReadAll(r)
	l.Output = string(text)
	return l, err
}

// tail returns the last lines of a text, or for 0 all.
func tail(text string, lines int) string {
	if lines == 0 {
		return text
	}
	at := len(strings.TrimSuffix(text, "\n"))
	for ; lines > 0 && at >= 0; lines-- {
		at = strings.LastIndexByte(text[:at], '\n')
	}
	return text[at+1:]
}
