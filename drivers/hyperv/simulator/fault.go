package simulator

import (
	"cmp"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// FaultKind names a fault.
type FaultKind string

// The kinds of faults. One that does not fit a call, such as JobFails a query, waits for the next
// call that it fits.
const (
	ReturnCode      FaultKind = "return code"      // a method has no effect and returns Code, or 32768
	COMError        FaultKind = "COM error"        // a call has no effect and fails with Code, or wmi.Unreachable
	AnswerLost      FaultKind = "answer lost"      // a call takes effect and fails with wmi.CallFailed
	AnswerDelayed   FaultKind = "answer delayed"   // a call takes effect and returns after For
	JobFails        FaultKind = "job fails"        // with ErrorCode Code, or 32768
	JobHangs        FaultKind = "job hangs"        // for For; with 0, until it is canceled or vmms restarts
	JobWarns        FaultKind = "job warns"        // it succeeds with JobState 32768
	JobGone         FaultKind = "job gone"         // the job that a call names ends, and is removed first
	FeaturesLost    FaultKind = "features lost"    // AddFeatureSettings succeeds and adds nothing
	VMGone          FaultKind = "VM gone"          // the VM that a call names is removed first
	DiskFull        FaultKind = "disk full"        // a job on a virtual disk fails
	PeerUnreachable FaultKind = "peer unreachable" // a migration fails
	VMMSRestart     FaultKind = "vmms restart"     // RestartVMMS precedes the call
	WatchCut        FaultKind = "watch cut"        // CutWatches precedes the call
	FileLocked      FaultKind = "file locked"      // Remove and Rename fail for For
	RightsLost      FaultKind = "rights lost"      // as SetElevated(false), for For
)

// Fault is a fault that happens once.
type Fault struct {
	Kind FaultKind
	// Call is the first call that it can hit, as Calls counts them, from now. 0 and 1 are the next.
	Call int
	// Method, if set, limits it to one method, such as "DefineSystem", or to "Query", "Get" or
	// "Associated".
	Method string
	Code   uint32
	For    time.Duration // 0 is 10 times Config.Delay, except for JobHangs
}

// Inject schedules a fault.
func (h *Host) Inject(f Fault) {
	h.locked(func() {
		f.Call += h.calls
		h.faults = append(h.faults, f)
	})
}

// ClearFaults drops the faults that have not happened, and returns their number.
func (h *Host) ClearFaults() (n int) {
	h.locked(func() { n, h.faults = len(h.faults), nil })
	return n
}

// take removes and returns a fault of a kind if one is due.
func (h *Host) take(kind FaultKind, method string) (Fault, bool) {
	for i, f := range h.faults {
		if f.Kind == kind && f.Call <= h.calls && (f.Method == "" || f.Method == method) {
			h.faults = slices.Delete(h.faults, i, i+1)
			h.logf("fault %q at call %d, %s, with seed %d", kind, h.calls, method, h.config.Seed)
			if f.For == 0 && kind != JobHangs {
				f.For = 10 * h.config.Delay
			}
			return f, true
		}
	}
	return Fault{}, false
}

// withFaults answers a call of WMI, and returns the time by which the answer is late.
func (h *Host) withFaults(r request) (response, time.Duration, error) {
	name := r.Op
	if r.Op == "Invoke" {
		name = r.Text
		if f, ok := h.take(ReturnCode, name); ok {
			return response{Code: cmp.Or(f.Code, codeFailed), Out: wmi.Values{"Job": nil}}, 0, nil
		}
	}
	if f, ok := h.take(COMError, name); ok {
		return response{}, 0, comError(cmp.Or(wmi.Code(f.Code), wmi.Unreachable), "injected fault")
	}
	if len(h.faults) > 0 {
		h.injectBefore(name, r.Path)
	}
	answer, err := h.answer(r)
	err = h.record(r.Op+" "+r.Text, err)
	if _, ok := h.take(AnswerLost, name); ok {
		answer, err = response{}, comError(wmi.CallFailed, "the remote procedure call failed")
	}
	late, _ := h.take(AnswerDelayed, name)
	return answer, late.For, err
}

func (h *Host) injectBefore(method, path string) {
	due := func(kind FaultKind) bool { _, ok := h.take(kind, method); return ok }
	if due(VMMSRestart) {
		h.restartVMMS()
	}
	if due(WatchCut) {
		h.cutWatches()
	}
	if f, ok := h.take(FileLocked, method); ok {
		h.lockedUntil = time.Now().Add(f.For)
	}
	if f, ok := h.take(RightsLost, method); ok {
		h.elevated = false
		h.after(f.For, func() { h.elevated = true })
	}
	o, v := h.find(path)
	if o != nil && o.job != nil && o.job.remote == nil && due(JobGone) {
		h.finish(o.job)
		h.forget(o.job)
	}
	if v != nil && due(VMGone) {
		h.kill(v)
		h.remove(v)
	}
}

// injectIntoJob changes a new job by a fault that is due, and reports whether one was.
func (h *Host) injectIntoJob(method, class string, j *job) (faulty bool) {
	var f Fault
	due := func(kind FaultKind) bool { f, faulty = h.take(kind, method); return faulty }
	switch {
	case due(JobFails):
		j.remote, j.work = nil, failWith(refuse(cmp.Or(f.Code, codeFailed), "injected fault"))
	case due(JobHangs):
		j.delay = cmp.Or(f.For, 1000*time.Hour)
	case due(JobWarns):
		j.success = jobWarnings
	case class == "Msvm_StorageJob" && due(DiskFull):
		j.work = failWith(failure(diskFull, "there is not enough space on the disk"))
	case j.remote != nil && due(PeerUnreachable):
		j.remote = failWith(errNoPeer)
	}
	return faulty
}
