package simulator

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

// Values of JobState.
const (
	jobNew        = 2
	jobRunning    = 4
	jobCompleted  = 7
	jobTerminated = 8
	jobKilled     = 9
	jobException  = 10
	jobWarnings   = 32768
)

const jobRetention = 5 * time.Minute

// job is the effect of a method, which takes place when the job ends.
type job struct {
	vm          *vm    // is busy until the job ends; can be nil
	activity    uint64 // the VM's OperationalStatus[1] meanwhile, or 0
	quick       bool   // a coin can decide that the method needs no job
	cancellable bool
	delay       time.Duration // 0 is Config.Delay
	values      props         // of the job's object
	affected    []string      // keys of the objects that it changes or makes
	results     props         // out parameters that are returned only without a job

	remote func() error // if set, runs before work and without the lock
	work   func() error
	undo   func() // if set, runs when the job does not succeed

	*object
	ended     bool
	committed bool // remote has begun, and nothing can stop the job
	success   int  // JobState after work
}

func failWith(err error) func() error { return func() error { return err } }

var jobClasses = map[string]string{
	"Msvm_ImageManagementService": "Msvm_StorageJob", "Msvm_VirtualSystemMigrationService": "Msvm_MigrationJob",
}

// run does a job at once, or starts it and returns the code for that.
func (h *Host) run(c *call, j *job) error {
	class := cmp.Or(jobClasses[c.target.class.name], "Msvm_ConcreteJob")
	j.delay, j.success = cmp.Or(j.delay, h.config.Delay), jobCompleted
	if faulty := h.injectIntoJob(c.method, class, j); !faulty && j.quick && h.coin() {
		err := j.work()
		if err == nil {
			maps.Copy(c.out, j.results)
			return nil
		}
		j.work = failWith(err)
	}
	j.object = h.newObject(class, props{
		"InstanceID": newGUID(), "ElementName": c.method, "ErrorCode": 0, "JobType": 0, "Cancellable": j.cancellable,
		"TimeBeforeRemoval": "00000000000500.000000:000",
	})
	j.set(j.values)
	start := time.Now()
	j.object.job, j.live = j, func(p props) {
		part := min(1, float64(time.Since(start))/float64(j.delay))
		p.set(props{"JobState": min(jobRunning, jobNew+int(10*part)), "PercentComplete": int(99 * part * part)})
	}
	h.jobs = append(h.jobs, j.object)
	if j.vm != nil {
		j.vm.job, j.affected = j, append(j.affected, j.vm.system.key)
		h.publish(j.vm)
	}
	h.after(j.delay, func() { h.finish(j) })
	c.out["Job"] = j.path
	return refuse(codeJobStarted, "job started")
}

// finish does the work of a job whose time is over.
func (h *Host) finish(j *job) {
	if j.ended || j.committed {
		return
	}
	conclude := func(err error) {
		if err == nil {
			err = j.work()
		}
		if err != nil {
			h.end(j, jobException, h.record(j.name(), err))
		} else {
			h.end(j, j.success, nil)
		}
	}
	if j.remote == nil {
		conclude(nil)
		return
	}
	j.committed, j.props["Cancellable"] = true, false
	h.wg.Go(func() {
		err := j.remote()
		h.locked(func() { conclude(err) })
	})
}

func (h *Host) end(j *job, state int, err error) {
	j.refresh()
	j.ended, j.live = true, nil
	j.set(props{"JobState": state, "Cancellable": false})
	if err == nil {
		j.set(props{"PercentComplete": 100, "TimeOfLastStateChange": datetime(time.Now())})
	} else {
		h.logf("job of %s failed: %v", j.name(), err)
		code := uint32(guessFailedJob)
		if r, ok := errors.AsType[refusal](err); ok {
			code = r.code
		}
		j.set(props{"ErrorCode": code, "ErrorDescription": err.Error(), "ErrorSummaryDescription": err.Error()})
		if j.undo != nil {
			j.undo()
		}
	}
	if j.vm != nil {
		j.vm.job = nil
		h.publish(j.vm)
	}
	h.after(jobRetention, func() { h.forget(j) })
}

func (h *Host) forget(j *job) {
	h.jobs = slices.DeleteFunc(h.jobs, func(o *object) bool { return o == j.object })
}

// abort ends a job without its effect, unless it is too late for that, and reports whether it did.
func (h *Host) abort(j *job, state int, reason string) bool {
	if j == nil || j.ended || j.committed {
		return false
	}
	h.end(j, state, errors.New(reason))
	return true
}

func (h *Host) cancelJob(c *call) error {
	state, found := map[uint64]int{4: jobTerminated, 5: jobKilled}[c.number("RequestedState")]
	if !found {
		return invalid("a job can only be terminated or killed")
	}
	if !c.target.flag("Cancellable") || !h.abort(c.target.job, state, "the operation was canceled") {
		return refuse(codeInvalidState, "the job cannot be canceled")
	}
	return nil
}

func (h *Host) jobErrors(c *call) error {
	if message := c.target.text("ErrorDescription"); message != "" {
		c.out["Errors"] = []string{errorText(message)}
	}
	return nil
}

// errorText returns an Msvm_Error as CIM-XML.
func errorText(message string) string {
	values := wmi.Values{"Message": message, "CIMStatusCode": uint32(1)}
	text, _ := wmi.Settings{Class: "Msvm_Error", Values: values}.Text() // both types are valid
	return text
}
