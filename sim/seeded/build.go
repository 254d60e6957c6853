package seeded

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed runtime.go.txt
var runtimeSource string

// edit changes a file of package runtime. old must occur exactly once in it.
type edit struct{ file, old, new string }

// prepend inserts code at the start of a function or struct.
func prepend(file, head, code string) edit { return edit{file, head + " {", head + " { " + code + ";"} }

// mapsDir has the part of the runtime that hashes the keys of maps. It cannot import the rest.
const mapsDir = "../internal/runtime/maps/"

// edits connect package runtime to runtimeSource. They keep its line numbers.
var edits = []edit{
	// Scheduling. Without the monitor thread, nothing preempts a goroutine, not even in a system call.
	{"proc.go", `const haveSysmon = GOARCH != "wasm"`, "const haveSysmon = false"},
	prepend("proc.go", "func findRunnable() (gp *g, inheritTime, tryWakeP bool)",
		"if sim.scheduling { return simNext(), false, false }"),
	prepend("proc.go", "func runqput(pp *p, gp *g, next bool)", "if simPut(gp) { return }"),
	prepend("proc.go", "func globrunqput(gp *g)", "if simPut(gp) { return }"),
	prepend("select.go", "block bool) (int, bool)", "simPreempt()"),
	prepend("mgcscavenge.go", "func (s *scavengerState) wake()", "return"), // its timer would change ours

	// Processes. The goroutine of time.AfterFunc belongs to the process that created the timer.
	{"runtime2.go", "bubble  *synctestBubble", "bubble *synctestBubble; simProcess int32"},
	{"proc.go", "newg.gopc = callerpc",
		"newg.gopc = callerpc; newg.simProcess = sim.process"},
	prepend("mfinal.go", "func createfing()", "return"), // finalizers would run at varying times
	prepend("mcleanup.go", "func (q *cleanupQueue) createGs()", "return"),
	prepend("time.go", "type timer struct", "simProcess int32"),
	{"time.go", "t := new(timeTimer)", "t := new(timeTimer); t.simProcess = sim.process"},
	prepend("time.go", "func (t *timer) unlockAndRun(now int64, bubble *synctestBubble)",
		"if !t.isChan { sim.process = t.simProcess }"),

	// Time. Timers for the same instant fire in the order of their creation. Their order in the heap
	// would depend on addresses, by which select sorts its channels.
	prepend("time.go", "func (t *timer) init(f func(arg any, seq uintptr, delay int64), arg any)",
		"sim.timers++; t.rand = sim.timers"),
	prepend("time_nofake.go", "func nanotime() int64", "return sim.now + 1"),
	prepend("time.go", "func time_runtimeNow() (sec int64, nsec int32, mono int64)", "return simWallClock()"),

	// Randomness: math/rand, select, and the order of maps.
	prepend("rand.go", "func rand() uint64", "return simRand()"),
	{"select.go", "cheaprandn(", "simRandn("},
	prepend(mapsDir+"runtime_alg.go", "func AlgInit()",
		"for i := range hashkey { hashkey[i] = m5 * uintptr(2*i+3) }; return"),
	{mapsDir + "runtime_alg.go", "var UseAeshash bool", "var UseAeshash bool; var SimKey func(uint64) uint64"},
	{"proc.go", "maps.AlgInit()", "maps.SimKey = simKey; maps.AlgInit()"},
	prepend(mapsDir+"runtime_hash64.go", "func memHash64Fallback(k uint64, seed uintptr) uintptr", "k = SimKey(k)"),
	{"malloc.go", "randomizeHeapBase = goexperiment", "randomizeHeapBase = false && goexperiment"},

	// Speed: a short program spends much of its time on page faults.
	{"mem.go", "sysMapOS(v, n, vmaName)", "sysMapOS(v, n, vmaName); sysHugePageOS(v, n)"},
}

// Build compiles a main package with the seeded runtime, and returns the program's path in dir, an
// empty directory with an absolute path. The installed Go is not changed.
func Build(ctx context.Context, dir, pkg string, tags ...string) (string, error) {
	out, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("cannot find Go: %w", err)
	}
	// Go refuses overlays for the module cache, where a downloaded toolchain is. A link avoids that.
	root := filepath.Join(dir, "go")
	if err := os.Symlink(strings.TrimSpace(string(out)), root); err != nil {
		return "", err
	}
	overlay, err := writeOverlay(dir, filepath.Join(root, "src", "runtime"))
	if err != nil {
		return "", err
	}
	program := filepath.Join(dir, "program")
	cmd := exec.CommandContext(ctx, filepath.Join(root, "bin", "go"), "build", "-trimpath", "-overlay", overlay,
		"-tags", strings.Join(append(tags, "seeded"), ","), "-ldflags=-w", "-o", program, pkg)
	cmd.Env = append(os.Environ(), "GOROOT="+root, "GOTOOLCHAIN=local", "CGO_ENABLED=0", "GOFLAGS=-buildvcs=false")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("cannot build %s: %w\n%s", pkg, err, out)
	}
	return program, nil
}

// writeOverlay writes the edited files of package runtime to dir, and returns the file for -overlay.
func writeOverlay(dir, runtimeDir string) (string, error) {
	files := map[string]string{"seeded.go": runtimeSource}
	for _, e := range edits {
		if files[e.file] == "" {
			text, err := os.ReadFile(filepath.Join(runtimeDir, e.file))
			if err != nil {
				return "", err
			}
			files[e.file] = string(text)
		}
		if n := strings.Count(files[e.file], e.old); n != 1 {
			return "", fmt.Errorf("runtime/%s has %q %d times (want once): adapt sim/seeded to this version of Go",
				e.file, e.old, n)
		}
		files[e.file] = strings.Replace(files[e.file], e.old, e.new, 1)
	}
	replace := map[string]string{}
	for name, text := range files {
		edited := filepath.Join(dir, filepath.Base(name))
		replace[filepath.Join(runtimeDir, name)] = edited
		if err := os.WriteFile(edited, []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	data, _ := json.Marshal(map[string]any{"Replace": replace}) // strings always encode
	path := filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, data, 0o600)
}

// Command returns a command for a program from Build. The caller's environment does not reach it.
func Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=off", "TZ=UTC", "GODEBUG=asyncpreemptoff=1"}
	return cmd
}
