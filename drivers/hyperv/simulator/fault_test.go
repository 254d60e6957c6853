package simulator

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

const stateChanges = "SELECT * FROM __InstanceModificationEvent WITHIN 2 " +
	"WHERE TargetInstance ISA 'Msvm_ComputerSystem' AND TargetInstance.EnabledState <> PreviousInstance.EnabledState"

var newSystem = wmi.Values{"SystemSettings": wmi.Settings{Class: settingsClass}}

func TestSeedDecidesAboutJobs(t *testing.T) {
	onVirtualTime(t, Config{}, func(l *lab) {
		tosses := func(seed uint64) (text string) {
			l := newLab(l.T, Config{Seed: seed})
			for i := range 20 {
				out, job := l.begin(l.one(management).Path, "DefineSystem", newSystem)
				require.Equal(l, job == "", out["ResultingSystem"] != nil)
				require.Equal(l, job == "", len(l.host.VMs()) > i, "no effect before the job's end")
				require.Empty(l, l.wait(out, job))
				text += fmt.Sprint(job == "")
			}
			return text
		}
		require.Equal(l, tosses(1), tosses(1))
		require.NotEqual(l, tosses(1), tosses(2))
	})
}

func TestLifeOfAJob(t *testing.T) {
	onVirtualTime(t, Config{Delay: time.Second}, func(l *lab) {
		m := l.define("a")
		_, job := m.beginRequest(running)
		pass(time.Second / 2)
		require.Subset(l, l.get(job), props{"JobState": uint64(4), "PercentComplete": uint64(24)})
		require.Subset(l, l.get(m.path), props{
			"EnabledState": uint64(starting), "OperationalStatus": []any{uint64(11)},
		})
		jobs, err := l.host.Associated(l.Context(), m.path, "Msvm_AffectedJobElement", "")
		require.NoError(l, err)
		require.Equal(l, job, jobs[len(jobs)-1].Path)
		_, code, _ := l.host.Invoke(l.Context(), l.one(management).Path, "AddResourceSettings",
			m.addition(adapter, wmi.Values{}))
		require.Contains(l, []uint32{codeInUse, codeInvalidState}, code)
		_, code, _ = l.host.Invoke(l.Context(), job, "RequestStateChange", wmi.Values{"RequestedState": uint16(4)})
		require.EqualValues(l, codeInvalidState, code)

		pass(jobRetention)
		require.EqualValues(l, jobCompleted, l.get(job)["JobState"])
		pass(time.Second)
		_, err = l.host.Get(l.Context(), job)
		require.Equal(l, wmi.NotFound, wmi.CodeOf(err))
	})
}

func TestFaultsOfCalls(t *testing.T) {
	onVirtualTime(t, Config{}, func(l *lab) {
		service := l.one(management).Path
		define := func(f Fault) (uint32, error) {
			l.host.Inject(f)
			ctx, cancel := context.WithTimeout(l.Context(), time.Second)
			defer cancel()
			defer pass(time.Second)
			_, code, err := l.host.Invoke(ctx, service, "DefineSystem", newSystem)
			return code, err
		}
		code, _ := define(Fault{Kind: ReturnCode, Code: 32777})
		require.EqualValues(l, 32777, code)
		_, err := define(Fault{Kind: COMError, Method: "DefineSystem"})
		require.Equal(l, wmi.Unreachable, wmi.CodeOf(err))
		_, err = define(Fault{Kind: RightsLost})
		require.Equal(l, wmi.AccessDenied, wmi.CodeOf(err))
		require.Empty(l, l.host.VMs())

		_, err = define(Fault{Kind: AnswerLost})
		require.Equal(l, wmi.CallFailed, wmi.CodeOf(err))
		_, err = define(Fault{Kind: AnswerDelayed, For: time.Hour})
		require.ErrorIs(l, err, context.DeadlineExceeded)
		require.Len(l, l.host.VMs(), 2)

		l.host.Inject(Fault{Kind: COMError, Call: 2})
		l.host.Inject(Fault{Kind: COMError, Method: "Associated"})
		calls := l.host.Calls()
		l.get(service)
		_, err = l.host.Get(l.Context(), service)
		require.Error(l, err)
		require.Equal(l, calls+2, l.host.Calls())
		require.Equal(l, 1, l.host.ClearFaults())

		file := l.file("a")
		l.host.Inject(Fault{Kind: FileLocked, For: time.Second})
		l.get(service)
		require.ErrorIs(l, l.host.Remove(file), wmi.ErrInUse)
		pass(time.Second)
		require.NoError(l, l.host.Remove(file))
	})
}

func TestFaultsOfJobs(t *testing.T) {
	onVirtualTime(t, Config{}, func(l *lab) {
		m := l.define("a")
		l.host.Inject(Fault{Kind: DiskFull}) // waits for a job that it fits
		l.host.Inject(Fault{Kind: JobFails, Code: 32778})
		out, job := m.beginRequest(running)
		require.NotEmpty(l, l.wait(out, job))
		require.EqualValues(l, 32778, l.get(job)["ErrorCode"])
		out, _ = l.begin(job, "GetErrorEx", nil)
		require.Contains(l, out.first("Errors"), "Msvm_Error")
		require.Equal(l, off, m.state())

		l.host.Inject(Fault{Kind: JobHangs})
		_, job = m.beginRequest(running)
		pass(time.Hour)
		require.Equal(l, starting, m.state())
		l.host.Inject(Fault{Kind: JobGone})
		_, err := l.host.Get(l.Context(), job)
		require.Equal(l, wmi.NotFound, wmi.CodeOf(err))
		require.Equal(l, running, m.state())

		l.host.Inject(Fault{Kind: JobWarns})
		out, job = m.beginRequest(paused)
		require.Empty(l, l.wait(out, job))
		require.EqualValues(l, jobWarnings, l.get(job)["JobState"])

		require.Contains(l, l.wait(l.begin(l.one(images).Path, "ResizeVirtualHardDisk", wmi.Values{})), "0x80070070")

		l.host.Inject(Fault{Kind: VMGone})
		_, err = l.host.Get(l.Context(), m.path)
		require.Equal(l, wmi.NotFound, wmi.CodeOf(err))
		require.Empty(l, l.host.VMs())
	})
}

func TestWatch(t *testing.T) {
	onVirtualTime(t, Config{}, func(l *lab) {
		ctx, cancel := context.WithCancel(l.Context())
		events, err := l.host.Watch(ctx, wmi.Virtualization, stateChanges)
		require.NoError(l, err)
		m := l.define("a")
		pass(time.Second)
		require.Empty(l, events)
		m.start()
		pass(time.Second)
		require.Len(l, events, 1)
		<-events
		require.Empty(l, m.request(reset))
		pass(time.Second)
		require.Empty(l, events)
		cancel()
		_, open := <-events
		require.False(l, open)

		for _, kind := range []FaultKind{WatchCut, VMMSRestart} {
			events, _ = l.host.Watch(l.Context(), wmi.Virtualization, stateChanges)
			l.host.Inject(Fault{Kind: kind})
			m.state()
			_, open = <-events
			require.False(l, open)
		}
		require.Zero(l, l.host.Watches())
	})
}

func TestRestarts(t *testing.T) {
	onVirtualTime(t, Config{Outage: time.Second}, func(l *lab) {
		a, b := l.define("a").start(), l.define("b").start()
		require.Empty(l, b.request(saved))
		a.beginRequest(off)
		l.host.RestartVMMS()
		_, err := l.host.Get(l.Context(), a.path)
		require.Equal(l, wmi.Unreachable, wmi.CodeOf(err))
		pass(time.Second)
		require.Empty(l, l.all(systemClass))
		pass(time.Second)
		require.Equal(l, running, a.state())

		l.do(management, "DefineSystem", newSystem)
		automatic := l.find("New Virtual Machine").start()
		l.host.PowerCut()
		pass(2 * time.Second)
		require.Equal(l, []int{off, saved, running}, []int{a.state(), b.state(), automatic.state()})
		require.Empty(l, l.all("CIM_ConcreteJob"))

		a.start()
		l.begin(l.query(wmi.CIMV2, "SELECT * FROM Win32_OperatingSystem")[0].Path, "Win32Shutdown",
			wmi.Values{"Flags": int32(6)})
		pass(time.Minute)
		require.Equal(l, saved, a.state())
	})
}

func TestHostWithoutRightsOrRole(t *testing.T) {
	t.Parallel()
	l := newLab(t, Config{})
	l.host.SetElevated(false)
	require.Empty(t, l.all(management))
	require.Len(t, l.query(wmi.CIMV2, "SELECT * FROM Win32_Service WHERE Name = 'vmms'"), 1)
	l.host.SetRoleInstalled(false)
	_, err := l.host.Query(t.Context(), wmi.Virtualization, "SELECT * FROM "+management)
	require.Equal(t, wmi.InvalidNamespace, wmi.CodeOf(err))
	require.Empty(t, l.query(wmi.CIMV2, "SELECT * FROM Win32_Service"))
	require.Empty(t, l.host.Violations())
}
