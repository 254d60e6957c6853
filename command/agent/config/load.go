package config

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
)

// loader builds one configuration from several sources. Each source writes over the ones before it.
type loader struct {
	config   *Config
	sources  sources // of the settings that are set
	problems Problems
	broken   bool // a file could not be parsed at all, so that missing settings may be in it

	checkOnly  bool // see Flags
	anyDataDir bool // see Flags
	simulator  bool // see LoadSimulator
}

func newLoader() *loader { return &loader{config: Default(), sources: sources{}} }

// setting is a value from a flag, a variable or -dev.
type setting struct {
	path   string // without labelled blocks
	value  any    // of the field's type
	source string
}

func (l *loader) set(settings ...setting) {
	for _, s := range settings {
		found := false
		eachSetting("", reflect.ValueOf(l.config).Elem(), func(path string, _ reflect.StructField, v reflect.Value) {
			if path == s.path {
				v.Set(reflect.ValueOf(s.value))
				found = true
			}
		})
		if !found {
			panic("config: unknown setting " + s.path)
		}
		l.sources[s.path] = s.source
	}
}

// Load reads everything that the flags name. The error is of type Problems and has all that is
// wrong, not only the first problem.
func Load(f Flags) (*Config, error) {
	l := newLoader()
	l.config.Dev, l.checkOnly, l.anyDataDir = f.Dev, f.CheckOnly, f.AnyDataDir
	l.config.Only = f.only
	f.checkDev(&l.problems)
	if f.Dev {
		l.set(f.devSettings()...)
	}
	l.loadFiles(f.Paths)
	if l.broken {
		l.problems.sort()
		return nil, l.problems
	}
	if f.Getenv != nil {
		l.loadEnvironment(f.Getenv)
	}
	l.set(f.settings...)
	sys := realSystem()
	if f.machine != nil {
		sys = *f.machine
	}
	undo := f.prepareDev(l)
	l.resolve(sys)
	if len(l.problems) > 0 {
		undo()
		l.problems.sort()
		return nil, l.problems
	}
	if err := f.loadDevRegions(l.config); err != nil {
		undo()
		return nil, err
	}
	return l.config, nil
}

// loadFiles reads files and directories in the order given.
func (l *loader) loadFiles(paths []string) {
	for _, path := range paths {
		files, err := configFiles(path)
		if err != nil {
			l.problems.add(path, "%v", err)
			l.broken = true
			continue
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				l.problems.add(file, "%v", withoutPath(err))
				l.broken = true
				continue
			}
			l.parse(file, text)
			l.config.Files = append(l.config.Files, file)
		}
	}
}

// HasFiles reports whether path is a file, or a directory with configuration files.
func HasFiles(path string) bool {
	_, err := configFiles(path)
	return err == nil
}

// configFiles returns path itself, or a directory's *.hcl and *.json in name order.
func configFiles(path string) ([]string, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, withoutPath(err)
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path) // sorted by name
	if err != nil {
		return nil, withoutPath(err)
	}
	var files []string
	for _, entry := range entries {
		name := entry.Name()
		if entry.IsDir() || strings.HasPrefix(name, ".") {
			continue
		}
		if ext := filepath.Ext(name); ext == ".hcl" || ext == ".json" {
			files = append(files, filepath.Join(path, name))
		}
	}
	if len(files) == 0 {
		return nil, errors.New("directory without *.hcl or *.json files")
	}
	return files, nil
}

// withoutPath drops "open PATH:" from an error that is printed after the path.
func withoutPath(err error) error {
	var path *fs.PathError
	if errors.As(err, &path) {
		return path.Err
	}
	return err
}

// Variables are the environment variables that the agent reads. They win over files, and flags win
// over them.
var Variables = []Variable{
	{"KILONOVA_NAME", "name of this agent", []string{"name"}},
	{"KILONOVA_REGION", "region of the cluster", []string{"region"}},
	{"KILONOVA_ZONE", "availability zone of this agent's hosts", []string{"zone"}},
	{"KILONOVA_DATA_DIR", "absolute path of the data directory", []string{"data_dir"}},
	{"KILONOVA_BIND_ADDR", "IP address to listen on", []string{"bind_addr"}},
	{"KILONOVA_LOG_LEVEL", "trace, debug, info, warn or error", []string{"log_level"}},
	{"KILONOVA_JOIN_TOKEN", "join token, to keep it out of the process list", []string{"join_token"}},
	{"KILONOVA_ENCRYPT", "gossip key, to keep it out of files", []string{"server.encrypt", "client.encrypt"}},
}

// Variable is an environment variable that sets text settings.
type Variable struct {
	Name, Help string
	paths      []string
}

// loadEnvironment sets the settings of all variables that are not empty.
func (l *loader) loadEnvironment(getenv func(string) string) {
	for _, v := range Variables {
		if text := getenv(v.Name); text != "" {
			for _, path := range v.paths {
				l.set(setting{path, text, "$" + v.Name})
			}
		}
	}
}
