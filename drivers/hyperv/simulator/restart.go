package simulator

import (
	"slices"
	"time"
)

// RestartVMMS restarts Hyper-V's management service. VMs keep running, jobs fail or vanish, and
// watches end. See also Config.Outage.
func (h *Host) RestartVMMS() { h.locked(h.restartVMMS) }

func (h *Host) restartVMMS() {
	h.cutWatches()
	for _, o := range slices.Clone(h.jobs) {
		if h.abort(o.job, jobException, "the service was stopped") && h.coin() && guessJobsVanish {
			h.forget(o.job)
		}
	}
	h.downUntil = time.Now().Add(h.config.Outage)
	h.emptyUntil = h.downUntil.Add(h.config.Outage)
}

// PowerCut cuts the host's power and boots it again. Running and paused VMs are off unless their
// AutomaticStartupAction starts them. Jobs, watches, iSCSI sessions and SMB mappings are gone.
func (h *Host) PowerCut() { h.locked(func() { h.reboot(false) }) }

func (h *Host) shutDownHost(*call) error {
	h.after(h.config.Delay, func() { h.reboot(true) })
	return nil
}

func (h *Host) reboot(orderly bool) {
	const save, startIfItRan, startAlways = 3, 3, 4
	h.restartVMMS()
	h.jobs, h.storage, h.booted = nil, nil, time.Now()
	for _, v := range slices.Clone(h.vms) {
		ran, startup := v.active(), v.config[0].number("AutomaticStartupAction")
		if v.planned() {
			if !guessPlannedSurvive {
				h.remove(v)
			}
			continue
		}
		if ran && orderly && v.config[0].number("AutomaticShutdownAction") == save {
			h.setState(v, saved)
		} else if ran {
			h.setState(v, off)
		}
		if startup == startAlways || startup == startIfItRan && ran {
			_ = h.powerOn(v) // a VM that cannot start stays off
		}
	}
}
