package job

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/internal/lazyregexp"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
)

// The limits of a program.
const (
	maxFiles     = 32
	maxVariables = 256       // and arguments
	maxArgument  = 100 << 10 // bytes of one, or of a variable; Linux takes 128 KiB
	maxPath      = 1024
)

var (
	variableName = lazyregexp.New(`^[A-Za-z_]\w*$`)
	userName     = lazyregexp.New(`^\w[\w.-]*$`)
	ownerName    = lazyregexp.New(`^\w[\w.-]*(:\w[\w.-]*)?$`)
	// reservedPath matches the runner's own folders, and the kernel's.
	reservedPath = lazyregexp.New(`^(/(var/run|run|var/lib)/kilonova-runner|/proc|/sys)(/|$)`)
)

// parseProgram reads what the guests of a group place and run.
func parseProgram(in scope, job *api.JobSpec, spec *api.GroupSpec, g *jobs.Group) {
	hasHook := slices.ContainsFunc(spec.Files, func(f api.FileSpec) bool { return f.OnChange != "" })
	if spec.Command == nil && len(spec.Env) > 0 && !hasHook {
		in.add("env", "env needs a command")
	}
	if spec.Command == nil && len(spec.Files) == 0 {
		if spec.User != "" {
			in.add("user", "user needs a command or a file block")
		}
		return
	}
	p := &jobs.Program{Command: spec.Command, User: cmp.Or(spec.User, "root"), Env: cloneMap(spec.Env)}
	g.Program = p
	g.Template.Runner, g.Template.ConfigDrive = true, true // the drive has the runner's token
	if len(spec.Networks) == 0 {
		in.add("", "a command or a file block needs a network block")
	}
	if !userName.MatchString(p.User) {
		in.add("user", "invalid user %.40q (want a user of the guest)", p.User)
	}
	if spec.Command != nil {
		checkCommand(in, spec.Command)
	} else if job.Type == "batch" {
		in.add("files/0", "in a batch job, a file block needs a command")
	}
	checkEnv(in, job, p.Env)
	for i, f := range atMost(in, "file", spec.Files, maxFiles) {
		at := in.block("file", i, f.Path)
		if f.OnChange != "" && job.Type == "batch" {
			at.add("on_change", "the files of a run do not change")
		}
		for _, other := range p.Files {
			if strings.HasPrefix(f.Path+"/", other.Path+"/") || strings.HasPrefix(other.Path, f.Path+"/") {
				at.add("path", "another block has the path %.80q", other.Path)
			}
		}
		p.Files = append(p.Files, parseFile(at, &f, p.User))
	}
}

func checkCommand(in scope, command api.Command) {
	switch {
	case len(command) == 0 || command[0] == "" || strings.TrimSpace(commandText(command)) == "":
		in.add("command", "the command is empty")
	case len(command) > maxVariables:
		in.add("command", "%d arguments are too many (want at most %d)", len(command), maxVariables)
	case len(command) == 1:
		in.notHash("command", command[0])
	}
	for _, argument := range command {
		in.argument("command", argument)
	}
}

// argument notes a problem if Linux cannot pass a text to a program.
func (s scope) argument(field, text string) {
	if len(text) > maxArgument || strings.Contains(text, "\x00") {
		s.add(field, "invalid text in %s (want at most %d KiB, without the character NUL)", field, maxArgument>>10)
	}
}

// notHash notes a problem if a value was copied from a stored version.
func (s scope) notHash(field, text string) {
	if shownHash.MatchString(text) {
		s.add(field, "this is the hash that `kilonova job inspect` shows (want the value itself, as with -source)")
	}
}

func checkEnv(in scope, job *api.JobSpec, env map[string]string) {
	if len(env) > maxVariables {
		in.add("env", "%d variables are too many (want at most %d)", len(env), maxVariables)
	}
	own := []string{"KILONOVA_JOB", "KILONOVA_SLOT", "KILONOVA_INDEX", "KILONOVA_PID"}
	p := cmp.Or(job.Parameterized, &api.ParameterizedSpec{})
	for _, name := range sorted(slices.AppendSeq(slices.Clone(p.Required), maps.Keys(p.Defaults))) {
		variable := jobs.ParameterVariable(name)
		if slices.Contains(own, variable) {
			in.add("command", "two parameters would be in the variable %s", variable)
		}
		own = append(own, variable)
		in.argument("command", p.Defaults[name])
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if !variableName.MatchString(name) {
			in.add("env", "invalid name %.40q in env (want letters, digits and _)", name)
		} else if slices.Contains(own, name) {
			in.add("env", "the cluster sets %s", name)
		}
		in.argument("env", name+env[name])
		in.notHash("env", env[name])
	}
}

func parseFile(in scope, spec *api.FileSpec, user string) jobs.File {
	f := jobs.File{Path: spec.Path, Content: *cmp.Or(spec.Content, new("")), Secret: spec.Secret, Mode: 0o644,
		Owner: cmp.Or(spec.Owner, user), OnChange: spec.OnChange}
	in.argument("path", f.Path)
	in.argument("on_change", f.OnChange)
	in.notHash("on_change", f.OnChange)
	in.notHash("content", f.Content)
	if !path.IsAbs(f.Path) || path.Clean(f.Path) != f.Path || f.Path == "/" || len(f.Path) > maxPath {
		in.add("path", `invalid path (want one such as "/etc/shop.conf", of at most %d bytes)`, maxPath)
	} else if reservedPath.MatchString(f.Path) || f.Path == jobs.PayloadPath {
		in.add("path", "the path belongs to the runner or the kernel")
	}
	if (spec.Content == nil) == (f.Secret == "") {
		in.add("", "a file needs either content or secret")
	}
	if f.Secret != "" {
		f.Mode = 0o600
		if err := CheckSecretName(f.Secret); err != nil {
			in.add("secret", "%v", err)
		}
	}
	if spec.Owner != "" && !ownerName.MatchString(spec.Owner) {
		in.add("owner", "invalid owner %.40q (want USER or USER:GROUP)", spec.Owner)
	}
	if spec.Mode != "" {
		mode, err := strconv.ParseUint(spec.Mode, 8, 12)
		if err != nil {
			in.add("mode", `invalid mode %.40q (want octal digits, such as "0640")`, spec.Mode)
		}
		f.Mode = uint32(mode)
	}
	return f
}
