package probe

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
	"github.com/kilonova-cloud/kilonova/internal/wait"
)

const (
	management = "Msvm_VirtualSystemManagementService"
	switches   = "Msvm_VirtualEthernetSwitchManagementService"
	images     = "Msvm_ImageManagementService"
	snapshots  = "Msvm_VirtualSystemSnapshotService"

	jobStarted   = 4096
	jobCompleted = 7
	jobWarnings  = 32768
)

// What a step can see of a method.
const (
	done         = "done" // at once or by a job
	jobFailed    = "job failed"
	comError     = "WMI error"
	badParameter = "code 32773"
	badState     = "code 32775"
)

func text(o wmi.Object, name string) string   { v, _ := o.Values[name].(string); return v }
func number(o wmi.Object, name string) uint64 { v, _ := o.Values[name].(uint64); return v }
func list(o wmi.Object, name string) []any    { v, _ := o.Values[name].([]any); return v }

func first(o wmi.Object, name string) string {
	v, _ := append(list(o, name), nil)[0].(string)
	return v
}

// check notes the failure of a preparation.
func (p *prober) check(err error) {
	if p.err == nil {
		p.err = err
	}
}

// must notes a preparation that is not done.
func (p *prober) must(seen string) {
	if seen != done {
		p.check(errors.New("preparation: " + seen))
	}
}

func (p *prober) ready() bool {
	p.check(p.interrupted())
	return p.err == nil
}

// pause waits between two polls, and reports whether the step has time left.
func (p *prober) pause() bool {
	return wait.Sleep(p.ctx, pollInterval)
}

func (p *prober) queryIn(namespace wmi.Namespace, wql string) []wmi.Object {
	if !p.ready() {
		return nil
	}
	found, err := p.service.Query(p.ctx, namespace, wql)
	p.check(err)
	return found
}

func (p *prober) query(class, where string) []wmi.Object {
	return p.queryIn(wmi.Virtualization, "SELECT * FROM "+class+" WHERE "+where)
}

// one returns the first result of a query that must have one.
func (p *prober) one(namespace wmi.Namespace, wql string) wmi.Object {
	found := p.queryIn(namespace, wql)
	if len(found) == 0 {
		p.check(errors.New("no result for " + wql))
		return wmi.Object{}
	}
	return found[0]
}

func (p *prober) serviceOf(class string) wmi.Path {
	return p.one(wmi.Virtualization, "SELECT * FROM "+class).Path
}

func (p *prober) get(path wmi.Path) (o wmi.Object) {
	if p.ready() {
		o, p.err = p.service.Get(p.ctx, path)
	}
	return o
}

func (p *prober) associated(path wmi.Path, association, class string) (found []wmi.Object) {
	if p.ready() {
		found, p.err = p.service.Associated(p.ctx, path, association, class)
	}
	return found
}

// answer is the immediate answer of a method.
type answer struct {
	out  wmi.Object // has the out parameters
	code uint32
	err  error
}

func (a answer) job() wmi.Path { return wmi.Path(text(a.out, "Job")) }

func (p *prober) begin(path wmi.Path, method string, args wmi.Values) (a answer) {
	if !p.ready() {
		return answer{err: p.err}
	}
	a.out.Values, a.code, a.err = p.service.Invoke(p.ctx, path, method, args)
	return a
}

// wait describes an answer after its job has ended.
func (p *prober) wait(a answer) string {
	switch {
	case a.err != nil:
		return comError + ": " + a.err.Error()
	case a.code == 0:
		return done
	case a.code != jobStarted:
		return fmt.Sprint("code ", a.code)
	}
	for {
		job, err := p.service.Get(p.ctx, a.job())
		switch state, code := number(job, "JobState"), number(job, "ErrorCode"); {
		case err != nil:
			return "job lost: " + err.Error()
		case (state == jobCompleted || state == jobWarnings) && code == 0:
			return done
		case state >= jobCompleted:
			return fmt.Sprintf("%s: state %d, code %d, %s", jobFailed, state, code,
				cmp.Or(text(job, "ErrorDescription"), text(job, "ErrorSummaryDescription")))
		case !p.pause():
			return "job did not end"
		}
	}
}

// call invokes a method of a service, and describes its end.
func (p *prober) call(service, method string, args wmi.Values) string {
	return p.wait(p.begin(p.serviceOf(service), method, args))
}

// then returns the result of next if a call is done, and otherwise what was seen of that call.
func then(seen string, next func() string) string {
	if seen != done {
		return seen
	}
	return next()
}

func yesNo(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}
