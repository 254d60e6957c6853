package hostcheck

import (
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/kilonova-cloud/kilonova/packaging"
	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// maxOffset is the difference between clocks that tokens and certificates tolerate.
const maxOffset = 5 * time.Second

// comparison says how far this machine's clock is ahead of a server's, give or take margin.
type comparison struct{ offset, margin time.Duration }

// checkClock compares the clock with a server's. If against is nil, it reports the kernel's status.
func (c *Checker) checkClock(against *comparison, synchronized bool) driver.HostCheck {
	check := driver.HostCheck{Name: "clock"}
	switch {
	case against == nil && synchronized:
		check.Passed, check.Text = true, "the clock is synchronized"
	case against == nil:
		check.Text, check.Cure = "the clock is not synchronized", startTimeService()
	case against.offset.Abs() <= maxOffset+against.margin:
		check.Passed, check.Text = true, "the clock agrees with a server's"
	default:
		if (against.offset - c.offset).Abs() > maxOffset/2+against.margin {
			c.offset = against.offset.Round(time.Second)
		}
		direction := "ahead of"
		if c.offset < 0 {
			direction = "behind"
		}
		check.Text = fmt.Sprintf("the clock is %s %s a server's", c.offset.Abs(), direction)
		if runtime.GOOS == "windows" { // which does not tell whether it is synchronized
			check.Cure = "w32tm /resync /force"
		} else if synchronized {
			check.Text += ", although it is synchronized: run `kilonova host check` on the servers"
		} else {
			check.Cure = fmt.Sprintf("date -s '%+d seconds'\n%s", -c.offset/time.Second, startTimeService())
		}
	}
	return check
}

// startTimeService returns the commands that keep the clock synchronized.
func startTimeService() string {
	exists := func(path string) bool {
		_, err := os.Stat(path)
		return err == nil
	}
	const start = "timedatectl set-ntp true"
	if exists("/usr/sbin/chronyd") || exists("/lib/systemd/systemd-timesyncd") {
		return start
	}
	return packaging.KindOf(os.DirFS("/")).Install("systemd-timesyncd", "chrony") + "\n" + start
}
