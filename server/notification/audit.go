package notification

import (
	"context"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/duty"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/event"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// AuditConfig configures an Auditor. Tests set Every and Now.
type AuditConfig struct {
	Period instances.UsagePeriod

	Every time.Duration    // how often to check whether a period has ended; default 10 s
	Now   func() time.Time // default time.Now
}

// Auditor runs Nova's usage audit: when a period ends, it sends instance.exists for each instance
// that existed in it. Progress is recorded in the replicated state host by host, so a new leader
// continues where the last one stopped and reports no host twice. If several periods ended while no
// server led, only the last one is reported, as in Nova.
type Auditor struct{ cfg AuditConfig }

// NewAuditor returns an auditor. Call Start to begin.
func NewAuditor(cfg AuditConfig) *Auditor {
	if cfg.Every == 0 {
		cfg.Every = 10 * time.Second
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Auditor{cfg}
}

// Start begins the audit; call it when this server becomes leader. It does not block. The returned
// function stops the audit and waits for it.
func (a *Auditor) Start(parent context.Context, core duty.Lead) (stop func()) {
	return duty.Go(parent, func(ctx context.Context) {
		duty.Loop{Every: a.cfg.Every}.Run(ctx, func(*duty.Round) error { return a.run(ctx, core) })
	})
}

// auditBatch is the number of hosts reported by one log entry. It bounds the number of
// notifications built from one change.
const auditBatch = 16

// auditHold is the pause of the audit after a step of the clock. A period that a wrong clock has ended is not
// reported again, but a longer pause would skip periods after a real outage.
const auditHold = 30 * time.Minute

// last returns the most recent period that has ended.
func (a *Auditor) last() (begin, end structs.Time) {
	from, to := a.cfg.Period.Last(a.cfg.Now())
	return structs.TimeOf(from), structs.TimeOf(to)
}

// run reports the hosts that are still missing in the last period.
func (a *Auditor) run(ctx context.Context, core duty.Lead) error {
	if _, ok := core.WallClock().TrustedFor(auditHold); !ok {
		return nil
	}
	r := core.Stale()
	req := instances.UsageAuditRequest{}
	req.Begin, req.End = a.last()
	ended := instances.GetUsageAudit(r, req.Begin, req.End, "") != nil
	propose := func() error {
		req.Now = structs.TimeOf(a.cfg.Now())
		_, err := instances.UsageAuditWrite.Propose(ctx, core, &req)
		req.Hosts = nil
		return err
	}
	for h := range instances.Hosts(r) {
		if instances.GetUsageAudit(r, req.Begin, req.End, h.ID) != nil {
			continue
		}
		if req.Hosts = append(req.Hosts, h.ID); len(req.Hosts) == auditBatch {
			if err := propose(); err != nil {
				return err
			}
		}
	}
	if req.Last = !ended; !req.Last && len(req.Hosts) == 0 {
		return nil
	}
	return propose()
}

// UnreportedSince returns the time since which deleted instances have not been reported. Their
// records must be kept until they are.
func (a *Auditor) UnreportedSince(r state.Reader, _ structs.Time) structs.Time {
	begin, end := a.last()
	if instances.GetUsageAudit(r, begin, end, "") != nil {
		return end
	}
	return begin
}

// usageAudited reports the instances of one host that existed in a period.
func usageAudited(c *translation, e *event.Event) {
	a, ok := e.Entity.(*instances.UsageAudit)
	if !ok || e.Deleted || e.Before != nil {
		return
	}
	for _, id := range a.Instances {
		ins := instances.GetInstance(c.reader, id)
		if ins == nil {
			continue
		}
		host := a.Host
		if host == "" {
			host = ins.Host
		}
		c.emit(draft{event: "instance.exists", publisher: publisher(binaryCompute, host),
			payload: c.existsData(ins, nil, auditPeriod(a.Begin, a.End)), when: a.At,
			subject: string(id), project: ins.ProjectID, user: ins.UserID})
	}
}

func (c *translation) existsData(ins *instances.Instance, op *instances.Operation,
	period map[string]any) map[string]any {
	data := c.instanceData(ins, op)
	data["audit_period"] = period
	return object("InstanceExistsPayload", "2.1", data)
}

// existsPayload is for operations that change the resources of an instance: it reports the usage of
// the current period before the change.
func existsPayload(c *translation, ins *instances.Instance, op *instances.Operation, _ map[string]any) map[string]any {
	return c.existsData(ins, op, c.currentPeriod(op.UpdatedAt))
}

// exists returns instance.exists for the places where Nova calls notify_usage_exists.
func exists() eventSpec {
	return eventSpec{event: "instance.exists", by: binaryCompute, as: existsPayload}
}

// currentPeriod is the period from the end of the last complete one until now.
func (c *translation) currentPeriod(now structs.Time) map[string]any {
	_, end := c.settings.UsagePeriod.Last(now.Time())
	return auditPeriod(structs.TimeOf(end), now)
}

func auditPeriod(begin, end structs.Time) map[string]any {
	return object("AuditPeriodPayload", "1.0", map[string]any{"audit_period_beginning": payloadTime(begin),
		"audit_period_ending": payloadTime(end)})
}
