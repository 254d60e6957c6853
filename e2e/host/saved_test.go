//go:build e2e

package host

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
)

// An emulated machine takes minutes to boot and to install the package. So the first test that needs such a machine
// saves it with its memory, and all tests resume copies of that.
var savedLocks sync.Map // *sync.Mutex by the name of the saved file

// boot returns node-1 or node-2 after its first boot.
func (l *lan) boot(number int) *machine {
	m := l.newMachine(number)
	m.resumeBooted()
	return m
}

// installed is boot with the package installed.
func (l *lan) installed(number int) *machine {
	m := l.newMachine(number)
	m.resume("installed", func() {
		m.resumeBooted()
		m.install()
	})
	return m
}

func (m *machine) resumeBooted() { m.resume("booted", func() { m.bootWith(plainEmulator) }) }

// resume starts the machine as it was saved under a name. If none was, prepare first brings it to that state.
func (m *machine) resume(name string, prepare func()) {
	m.t.Helper()
	saved := filepath.Join(workDir, m.name+"-"+name+".qcow2")
	m.saveOnce(saved, prepare)
	m.lan.run("cp " + saved + " " + m.file("qcow2"))
	m.powerOn(plainEmulator, "-loadvm", "saved")
	m.eventually("true") // the login takes seconds, by which the clock would be wrong
	m.run(fmt.Sprintf("sudo date -s @%d", time.Now().Unix()))
	m.run("grep -x tsc /sys/devices/system/clocksource/clocksource0/current_clocksource") // see powerOn
}

func (m *machine) saveOnce(saved string, prepare func()) {
	m.t.Helper()
	value, _ := savedLocks.LoadOrStore(saved, new(sync.Mutex))
	lock := value.(*sync.Mutex)
	lock.Lock()
	defer lock.Unlock()
	if _, err := os.Stat(saved); err == nil {
		return
	}
	prepare()
	m.logOut()
	monitor, err := net.Dial("unix", m.file("monitor"))
	require.NoError(m.t, err)
	defer monitor.Close()
	_, err = io.WriteString(monitor, "stop\nsavevm saved\nquit\n")
	require.NoError(m.t, err)
	answer, _ := io.ReadAll(monitor) // only for the message
	require.NoError(m.t, m.emulator.Wait())
	require.Contains(m.t, m.lan.run("qemu-img snapshot -l "+m.file("qcow2")), "saved", "%s", answer)
	m.lan.run("mv " + m.file("qcow2") + " " + saved)
}
