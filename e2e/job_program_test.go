//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// hostile must arrive in a guest as it is.
const hostile = "it's \"$(echo no)\" `x` \\n * Grüße\n"

// workSite is a site with the names that a development agent has, and two keys.
type workSite struct {
	*site
	dir   string
	image string
}

func newWorkSite(t *testing.T, hosts int, image string) *workSite {
	f := &workSite{newSite(t, 1, hosts), t.TempDir(), image}
	memory := "128"
	if image == "debian-13" {
		memory = "512"
		f.cli("image", "create", image, "-mirror", debianMirror(t))
	} else {
		f.cli("image", "create", "-property", "os_admin_user=root", image, guestImage(t))
	}
	f.stock(f.servers[0]).run("flavor", "create", "--ram", memory, "--disk", "3", "m1.tiny")
	f.cli("network", "create", "-cidr", "10.1.0.0/24", "private")
	for _, name := range []string{"first", "second"} {
		key := filepath.Join(f.dir, name)
		require.NoError(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).Run())
		f.cli("keypair", "create", name, key+".pub")
	}
	return f
}

// do runs a command in the namespace of the first host, which has no route to guests, and returns its stdout. If
// that is empty or the command fails, it adds stderr.
func (f *workSite) do(code int, stdin string, args ...string) string {
	f.t.Helper()
	plain := f.adminCommand(f.servers[0], args...)
	inside := append([]string{"netns", "exec", f.clients[0].space}, plain.Args...)
	cmd := exec.CommandContext(f.t.Context(), "ip", inside...)
	cmd.Env = append(plain.Env, "PATH="+os.Getenv("PATH"))
	var stderr strings.Builder
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	began := time.Now()
	out, _ := cmd.Output()
	f.t.Logf("%.60q took %.1f s\n%s", args[:2], time.Since(began).Seconds(), &stderr)
	if cmd.ProcessState.ExitCode() != code {
		output, _ := f.tryCLI("job", "logs", "-tail", "40", "work")
		console, _ := f.tryCLI("job", "logs", "-tail", "60", "-console", "work")
		f.t.Fatalf("%q: exit code %d\n%s\n%s\n%s", args, cmd.ProcessState.ExitCode(), out, output, console)
	}
	if code != 0 || len(out) == 0 {
		return string(out) + stderr.String()
	}
	return string(out)
}

// file returns the job work. Its variable text is hostile.
func (f *workSite) file(top, group string) string {
	return fmt.Sprintf(`variable "text" { default = %q }
job "work" {
  %s
  group "g" {
    flavor = "m1.tiny"
    image  = %q
    network "private" {}
    %s
  }
}`, hostile, top, f.image, group)
}

func (f *workSite) sshFlags(key string) []string {
	return []string{"-i", filepath.Join(f.dir, key), "-o", "BatchMode=yes", "-o",
		"UserKnownHostsFile=" + filepath.Join(f.dir, "known_hosts")}
}

// exec runs a script as root in a slot, through the API.
func (f *workSite) exec(code int, key, slot, script string) string {
	f.t.Helper()
	command := []string{"sh", "-c", script}
	if f.image == "debian-13" {
		command = slices.Insert(command, 0, "sudo")
	}
	args := slices.Concat([]string{"job", "exec"}, f.sshFlags(key), []string{"work", slot, "--"}, command)
	return f.do(code, "", args...)
}

func (f *workSite) awaitOutput(text string) (out string) {
	f.t.Helper()
	eventually(f.t, 15*time.Minute, text, func() error {
		whole, err := f.adminCommand(f.servers[0], "job", "logs", "work").Output() // with its last newline
		out = string(whole)
		if err == nil && !strings.Contains(out, text) {
			err = fmt.Errorf("the output is %.2000s", out)
		}
		return err
	})
	return out
}

// restartAgents kills the agents of all hosts and the leader, and starts them again.
func (f *workSite) restartAgents() {
	for _, a := range f.clients {
		a.kill()
	}
	f.servers[0].restart()
	for _, a := range f.clients {
		a.start()
	}
	f.leader()
	f.waitHosts(len(f.clients))
}

func onDebian(t *testing.T, hosts int) *workSite {
	bootsDebian(t, 1)
	return newWorkSite(t, hosts, "debian-13")
}

func TestJobOfRealCommand(t *testing.T) {
	t.Parallel()
	newWorkSite(t, 1, "kilonova-guest").runCommand()
}

func TestCloudInitRunsCommand(t *testing.T) { onDebian(t, 1).runCommand() }

// runCommand kills the runner, the agent and the leader under a batch command, whose last program is missing.
func (f *workSite) runCommand() {
	t := f.t
	f.do(0, f.file("type = \"batch\"\nparameterized { required = [\"text\"] }", `key = "first"
		on_partition = "keep"
		env = { TEXT = var.text }
		dynamic "file" {
		  for_each = [var.text]
		  labels   = ["/srv/${file.value}"]
		  content { content = file.value }
		}
		command = <<-EOT
		  printf %s "$TEXT" "$KILONOVA_PARAM_TEXT"; cat "/srv/$TEXT"
		  until [ -f /go ]; do sleep 1; done
		  kill -9 $(cat /run/kilonova-runner/main.pid); sleep 5
		  seq 100000
		  no-such-program 2>/dev/null
		EOT`), "job", "run", "-")
	f.do(0, "", "job", "dispatch", "-detach", "-meta", "text="+hostile, "work")
	f.awaitOutput("Grüße")
	f.exec(0, "first", "g-1-0", "touch /go")
	f.restartAgents()
	want := []byte(strings.Repeat(hostile, 3))
	for i := range 100000 {
		want = fmt.Appendln(want, i+1)
	}
	want = append(want, "kilonova: the command has exited with code 127\n"...)
	for _, flag := range []string{"-f", "-f=false"} {
		got := f.do(0, "", "job", "logs", flag, "work")
		require.True(t, got == string(want), "%d bytes: %.500q", len(got), got)
	}
	require.Contains(t, f.job(0, "status work"), "its command has exited with code 127")
	require.Contains(t, f.job(0, "list"), "run 1 failed")
	require.Contains(t, f.job(0, "logs -console work"), "work-g-1-0")
	f.requireInstances(nil)
}

func TestJobOfRealService(t *testing.T) {
	t.Parallel()
	f := newWorkSite(t, 2, "kilonova-guest")
	f.runService("httpd -f -h /srv -p", "45s")
	f.tryTokenElsewhere()
}

// tryTokenElsewhere lets another guest of the project ask for the program, with the token of the slot's runner.
func (f *workSite) tryTokenElsewhere() {
	token := f.exec(0, "second", "g-0", "cat /run/kilonova-runner/token")
	ask := `wget -O - --post-data ` + strings.TrimSpace(token) + ` http://169.254.169.254/kilonova/v1/program`
	require.Contains(f.t, f.exec(0, "second", "g-0", ask), "hunter-2")
	f.cli("instance", "run", "-flavor", "m1.tiny", "-image", f.image, "-network", "private", "-key", "second", "other")
	ssh := slices.Concat([]string{"instance", "ssh"}, f.sshFlags("second"), []string{"other", "--", ask})
	require.Contains(f.t, f.do(1, "", ssh...), "403 Forbidden")
}

func TestCloudInitRunsService(t *testing.T) {
	onDebian(t, 2).runService("python3 -m http.server -d /srv", "2m")
}

// peek is what a user without sudo, in the group cdrom, could read.
const peek = `cat /run/secrets/db /run/kilonova-runner/token /dev/sr0 /dev/sg0 2>&1 | grep -av 'No such file'`

// runService changes, moves and reboots a web server. patience is the deadline of a version that must fail.
func (f *workSite) runService(server, patience string) {
	t := f.t
	file := func(page, key, port, deadline string) string {
		return f.file("", fmt.Sprintf(`key = %q
			user_data = <<-EOT
			  #!/bin/sh
			  echo "app:*:1234:24::/:/bin/sh" >>/etc/passwd; sync
			EOT
			user    = "app"
			command = "echo serving $(cat /srv/index.html) as $(id -u); exec %s $(cat /srv/port)"
			file "/srv/index.html" { content = %q }
			file "/srv/port" { content = %q }
			file "/run/secrets/db" {
			  secret = "db"
			  owner  = "root"
			}
			check "http" { port = 8080 }
			update {
			  min_healthy_time = "0s"
			  healthy_deadline = %q
			}`, key, server, page, port, deadline))
	}
	f.do(0, "hunter-1", "secret", "put", "db")
	f.do(0, file("apples", "first", "8080", "15m"), "job", "run", "-")
	slot := f.requireVersion("work", 1, 1)[0]
	f.awaitOutput("serving apples as 1234")
	const state = "cat /proc/sys/kernel/random/boot_id /run/secrets/db"
	boot, _ := strings.CutSuffix(f.exec(0, "first", "g-0", state), "hunter-1")
	require.Regexp(t, `^(.*Permission denied\n){3,4}$`, f.exec(0, "first", "g-0", "su app -c "+strconv.Quote(peek)))

	events := make(chan []byte, 1)
	go func() { // the kill of the leader ends the stream
		text, _ := f.cloud.send(http.MethodGet, f.servers[0].url()+"/v1/event/stream", "")
		events <- text
	}()
	f.do(0, "hunter-2", "secret", "put", "-deploy", "db")
	plan := f.do(0, file("pears", "second", "8080", "15m"), "job", "plan", "-")
	require.Contains(t, plan, "- apples\n    + pears")
	f.exec(0, "first", "g-0", "kill -STOP $(cat /run/kilonova-runner/main.pid)") // the change waits for the kills
	f.do(0, file("pears", "second", "8080", "15m"), "job", "run", "-detach", "-")
	f.awaitSlotsOf("work", "the change has begun", allSlots(1, "starting"))
	f.restartAgents()
	published := string(<-events)
	require.Contains(t, published, "work-g-0")
	require.NotContains(t, published, "hunter-")
	f.exec(0, "first", "g-0", "kill -KILL $(cat /run/kilonova-runner/main.pid)")
	f.requireVersion("work", 1, 3)
	f.do(0, file("pears", "second", "8080", "15m"), "job", "run", "-")
	require.Equal(t, boot+"hunter-2", f.exec(0, "second", "g-0", state))
	require.Contains(t, f.exec(255, "first", "g-0", "true"), "Permission denied")
	f.do(0, "", append([]string{"instance", "cp", "work-g-0:/srv/port", f.dir}, f.sshFlags("second")...)...)
	ssh := slices.Concat([]string{"instance", "ssh", "work-g-0", "--"}, f.sshFlags("second"), []string{"echo hello"})
	require.Equal(t, "hello\n", f.do(0, "", ssh...))
	require.FileExists(t, filepath.Join(f.dir, "port"))

	require.Contains(t, f.do(1, file("plums", "second", "8081", patience), "job", "run", "-"), "check http: ")
	f.requireVersion("work", 1, 5)
	require.Contains(t, f.job(0, "logs -version 4 -tail 1 work"), "serving plums")

	const restart = "kilonova: the command has exited with code 143\nserving pears as 1234\n"
	before := f.awaitOutput("plums as 1234\nkilonova: the job has changed, so the command is stopped\n" + restart)
	f.cli("instance", "migrate", "-live", slot.InstanceID)
	f.exec(0, "second", "g-0", "echo moved >/proc/$(cat /run/kilonova-runner/child.pid)/fd/1")
	f.awaitOutput("moved")
	require.Equal(t, before+"moved\n", f.job(0, "logs work"))
	require.NotEqual(t, slot.Host, f.requireVersion("work", 1, 5)[0].Host)

	f.do(0, "", "job", "restart", "work")
	f.awaitOutput("moved\n" + restart)
	require.Equal(t, "hunter-2", f.exec(0, "second", "g-0", "cat /run/secrets/db"))
	for _, a := range append(f.clients, f.servers...) {
		require.NotContains(t, a.out.String(), "hunter-")
		found, _ := exec.Command("grep", "-rlsD", "skip", "hunter-[12]", a.dir, a.state).Output()
		require.Empty(t, string(found))
	}
	require.NotContains(t, plan+f.job(0, "history -json work")+f.job(0, "logs -console work"), "hunter-")
	require.Equal(t, "hunter-2", f.do(0, "", "secret", "get", "db"))
	f.awaitAudit("kilonova:secrets:write", "kilonova:secrets:read", "kilonova:instances:ssh")
}

// awaitAudit waits for a record of each rule, and wants no secret in any.
func (f *workSite) awaitAudit(rules ...string) {
	eventually(f.t, time.Minute, "audit records", func() error {
		records, _ := exec.Command("grep", "-rh", "", filepath.Join(f.servers[0].dir, "audit")).Output()
		require.NotContains(f.t, string(records), "hunter-")
		for _, rule := range rules {
			if !strings.Contains(string(records), rule) {
				return fmt.Errorf("no record has %s", rule)
			}
		}
		return nil
	})
}

// TestCloudInitRunsManual runs the first file of the manual, with one slot.
func TestCloudInitRunsManual(t *testing.T) {
	f := onDebian(t, 1)
	f.cli("flavor", "create", "-memory", "512", "-disk", "3", "m1.small")
	page, err := os.ReadFile("../website/docs/programs.md")
	require.NoError(t, err)
	path := filepath.Join(f.dir, "shop.hcl")
	// Emulated on two cores, three such guests do not boot within the default deadline, and one may not.
	file := strings.Replace(regexp.MustCompile("job \"shop\"[^`]*").FindString(string(page)), "count   = 3",
		`update { healthy_deadline = "20m" }`, 1)
	require.NoError(t, os.WriteFile(path, []byte(file), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(f.dir, "index.html"), []byte("apples\n"), 0o600))
	f.do(0, "hunter-1", "secret", "put", "db-password")
	f.do(0, "", "job", "run", path)
	f.requireVersion("shop", 1, 1)
}

// TestJobOfRealExamples runs the files of the manual as they are.
func TestJobOfRealExamples(t *testing.T) {
	t.Parallel()
	f := newWorkSite(t, 1, "kilonova-guest")
	readme, err := os.ReadFile("../README.md")
	require.NoError(t, err)
	f.do(0, string(regexp.MustCompile("job \"hello\"[^`]*").Find(readme)), "job", "run", "-")
	f.job(0, "stop -purge hello")

	f.job(0, "run ../examples/jobs/report.hcl")
	f.job(0, "dispatch report")
	require.Contains(t, f.job(0, "logs report"), "2 orders, 42 in all")

	f.job(0, "run ../examples/jobs/shop.hcl")
	f.job(3, "run -var offer=pears ../examples/jobs/shop.hcl")
	f.job(0, "promote shop")
	require.Regexp(t, `shop-web-1 \| .*response:200`, f.job(0, "logs shop"))
	f.job(0, "stop -purge shop")

	f.job(0, "run ../examples/jobs/notes.hcl")
	f.job(0, "restart -replace notes")
	require.Equal(t, 2, strings.Count(f.job(0, "logs notes"), "started at"))
}
