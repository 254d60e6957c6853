//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
)

// createImage uploads the test guest with a further shell script.
func createImage(s *stock, name, path, script string) {
	t, dir := s.t, s.t.TempDir()
	run := func(args ...string) string {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "script"), []byte("#!/bin/sh\n"+script+"\n"), 0o755))
	run("qemu-img", "convert", "-O", "raw", guestImage(t), "disk")
	sector, err := strconv.Atoi(regexp.MustCompile(`disk2 : start= *(\d+)`).
		FindStringSubmatch(run("sfdisk", "-d", "disk"))[1])
	require.NoError(t, err)
	require.Contains(t, run("debugfs", "-w", "-R", "write script "+path, fmt.Sprint("disk?offset=", 512*sector)),
		"Allocated inode")
	s.run("image", "create", "--disk-format", "raw", "--container-format", "bare", "--file",
		filepath.Join(dir, "disk"), name)
}

// customer asks the shop twice a second, and prints the image and the slot that have answered.
const customer = `
url=http://web.shop.job.openstacklocal/ready
until wget -qO /dev/null $url 2>/dev/null; do sleep 1; done
while sleep 0.5; do
	if answer=$(timeout 30 wget -qO- $url 2>&1); then echo "SERVED $answer"; else echo "LOST $answer"; fi
done &`

// TestJobOfRealShop updates the example while a customer uses it.
func TestJobOfRealShop(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 2, func(f *site) { f.clients[1].configure(`zone = "east"`) })
	s := f.prepareExamples()
	for name, page := range map[string]string{"shop-41": "ready", "shop-42": "ready", "shop-43": "other"} {
		createImage(s, name, "/etc/rc.local",
			fmt.Sprintf("mkdir -p /www; echo %s $(hostname -s) >/www/%s; httpd -h /www", name, page))
	}
	createImage(s, "customer", "/etc/rc.local", customer)
	// glibc prefers addresses that begin like its own, so the customer's is equally far from all slots.
	s.run(strings.Fields("port create --network private --fixed-ip ip-address=10.1.0.200 customer")...)
	awaitAnswers := func(image string, slots ...int) (console string) {
		t.Helper()
		for _, i := range slots {
			line := fmt.Sprintf("SERVED %s shop-web-%d", image, i)
			console = waitConsole(s, "customer", 3*time.Minute, line, func(c string) bool {
				return strings.Contains(c, line)
			})
		}
		require.NotContains(t, console, "LOST")
		return console
	}

	f.job(0, "run "+example("shop"))
	f.requireVersion("shop", 4, 1) // before a slot is available, the name has also those that do not listen yet
	s.run(strings.Fields("server create --flavor m1.small --image customer --port customer customer")...)
	awaitAnswers("shop-41", 0, 1, 2, 3)

	require.Contains(t, f.job(3, "run -var image=shop-42 "+example("shop")), "kilonova job promote shop")
	awaitAnswers("shop-42", 4)
	f.job(0, "promote shop")
	f.requireVersion("shop", 4, 2)
	awaitAnswers("shop-42", 0, 1, 2, 3)

	out := f.job(1, "run -var image=shop-43 "+changedExample(t, "shop", "update { canary = 1 }",
		"update {\ncanary = 1\nhealthy_deadline = \"90s\"\n}")) // in place of five minutes
	require.Contains(t, out, "check ready: ")
	f.requireVersion("shop", 4, 4)
	t.Logf("%d requests were served, and none lost", strings.Count(awaitAnswers("shop-42", 0), "SERVED"))
}

// database writes the id of its first instance to the volume, prints what the volume has, and listens.
const database = `
[ -n "$(head -c 36 /dev/vdb | tr -d '\0')" ] || { echo "$1" >/dev/vdb; sync; }
echo "DATA OF $(head -c 36 /dev/vdb)"
httpd -p 5432 -h /tmp`

func TestJobOfRealDatabase(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 3)
	createImage(f.prepareExamples(), "postgres-17", "/etc/rc.local", database)
	f.job(0, "run "+example("pg"))
	before := f.requireVersion("pg", 3, 1)

	f.job(0, "restart -replace pg pg-db-1")
	after := f.requireVersion("pg", 3, 1)[1]
	require.NotEqual(t, before[1].InstanceID, after.InstanceID)
	require.Equal(t, before[1].Addresses, after.Addresses)
	log := f.job(0, "logs pg pg-db-1")
	require.Contains(t, log, "id="+after.InstanceID)
	require.Contains(t, log, "DATA OF "+before[1].InstanceID)
}

// diary writes a file at each boot unless it exists, listens, and then prints the file with the id of its boot.
const diary = `
[ -f /diary ] || { cat /proc/sys/kernel/random/uuid >/diary; sync; }
httpd -h /tmp
while sleep 1; do echo "DIARY $(cat /diary) $(cat /proc/sys/kernel/random/boot_id) END"; done &`

const diaryJob = `
job "app" {
  group "db" {
    flavor = "m1.small"
    image  = "diary"
    network "private" {}
    check "ready" { port = 80 }
    update { min_healthy_time = "1s" }
    %s
  }
  group "web" {
    after  = ["db"]
    flavor = "m1.small"
    image  = "web"
    network "private" {}
    check "ready" { port = %d }
    update {
      min_healthy_time = "1s"
      healthy_deadline = %q
    }
  }
}`

func TestJobOfRealGuestKeepsItsFile(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 1)
	s := f.prepareExamples()
	createImage(s, "diary", "/etc/rc.local", diary)
	createImage(s, "web", "/etc/rc.local", "httpd -h /tmp")
	run := func(code int, db string, webPort int, webDeadline string) string {
		path := filepath.Join(t.TempDir(), "app.hcl")
		require.NoError(t, os.WriteFile(path, fmt.Appendf(nil, diaryJob, db, webPort, webDeadline), 0o600))
		return f.job(code, "run "+path)
	}
	entry := regexp.MustCompile(`DIARY \S{36} \S{36} END`)
	nextEntry := func() string {
		seen := len(entry.FindAllString(f.job(0, "logs app app-db-0"), -1))
		all := entry.FindAllString(waitConsole(s, "app-db-0", time.Minute, "a further entry", func(c string) bool {
			return len(entry.FindAllString(c, -1)) > seen
		}), -1)
		return all[len(all)-1]
	}
	run(0, "", 80, "5m")
	first := nextEntry()

	require.Contains(t, run(1, `constraint "zone" { values = ["nowhere"] }`, 80, "5m"), "its guest stays")
	f.job(0, "fail -detach app")
	f.requireVersion("app", 2, 3)
	require.Equal(t, first, nextEntry(), "after an impossible update")

	require.Contains(t, run(1, `tags = ["new"]`, 81, "5s"), "version 5 reverts")
	f.requireVersion("app", 2, 5)
	require.Equal(t, first, nextEntry(), "after the failed deployment of another group")

	s.run("image", "delete", "diary")
	require.Contains(t, f.job(0, "status app"), "group db of version 5 cannot be built")
	require.Contains(t, f.job(1, "restart -replace app app-db-0"), "Can not find requested image")
	require.Equal(t, first, nextEntry(), "after the deletion of its image")
}

// sumOrders prints the parameter of its run, and fails unless it has the default.
const sumOrders = `
day=$(sed -n 's/.*"day": *"\([^"]*\)".*/\1/p' /run/metadata/meta.json)
echo "ORDERS OF $day" >/dev/ttyS0
[ "$day" = yesterday ] && code=0 || code=3
wget -qO- --post-data $code http://169.254.169.254/kilonova/result`

func TestJobOfRealReport(t *testing.T) {
	t.Parallel()
	f := newSite(t, 1, 1)
	createImage(f.prepareExamples(), "reports", "/usr/bin/sum-orders", sumOrders)
	f.job(0, "run "+example("report"))
	f.job(0, "dispatch report")
	require.Contains(t, f.job(0, "logs report"), "ORDERS OF yesterday")
	require.Contains(t, f.job(1, "dispatch -meta day=tomorrow report"), "the exit code 3")
	require.Contains(t, f.job(0, "logs report"), "ORDERS OF tomorrow")
	slots := f.awaitSlotsOf("report", "two runs", func(slots []api.Slot) bool { return len(slots) >= 2 })
	require.Equal(t, new(0), slots[0].ExitCode)
	f.requireInstances(nil)
	f.requireClean(time.Minute)
}
