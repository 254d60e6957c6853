package jobfile

import (
	"encoding/json"
	"fmt"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/server/job"
)

func jobWith(top, group string) string {
	return top + "\njob \"a\" {\ngroup \"g\" {\nflavor = \"f\"\nimage = \"i\"\n" + group + "\n}\n}\n"
}

func TestExpressionsOfNomad(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ variable, value, group, want string }{
		{"default = true", "true", "count = var.x == true ? 3 : 1", `"count":3`},
		{"default = 1", "2", "count = var.x == 2 ? 3 : 1", `"count":3`},
		{"default = 1", "1.10", "key = var.x", `"key":"1.10"`},
		{"default = 1", "25%", "budget { max_surge = var.x }", `"25%"`},
		{"default = false", "1", "key = var.x", `"key":"1"`},
		{"", "prod", "dynamic \"network\" {\nfor_each = [var.x]\nlabels = [network.value]\ncontent {}\n}",
			`"networks":[{"name":"prod"}]`},
		{"", "", "user_data = null", `"image":"i"}`},
		{"", "a", `tags = [base64encode(var.x), substr(sha256(var.x), 0, 4), try(var.x.y, "z")]`,
			`["YQ==","ca97","z"]`},
		{"", "a", `tags = [yamlencode({ k = 1 }), cidrhost("10.0.0.0/24", -2)]`, `["\"k\": 1\n","10.0.0.254"]`},
		{"", "a b", "command = var.x", `"command":["/bin/sh","-c","a b"]`},
		{"", "a b", "command = [var.x, 1]", `"command":["a b","1"]`},
		{"", "", `file "/a" { mode = 0640 }`, `"mode":"640"`},
	} {
		f, err := read(jobWith(`variable "x" {`+c.variable+"}", c.group), Input{Vars: map[string]string{"x": c.value}})
		require.NoError(t, err, c.group)
		got, err := json.Marshal(f.Spec.Groups)
		require.NoError(t, err)
		require.Contains(t, string(got), c.want)
	}
}

func TestHints(t *testing.T) {
	t.Parallel()
	const small = "variable \"x\" {\ndefault = 9\nvalidation {\ncondition = var.x < 5\nerror_message = \"Less.\"\n}\n}"
	for text, want := range map[string]string{
		jobWith("", `task "t" {}`):                  "Put command, env and file blocks into the group.",
		jobWith("", "update { max_parallel = 1 }"):  "max_unavailable",
		jobWith("", "meta_required = []"):           "Use required",
		jobWith("", `network "${var.x}" {}`):        "block dynamic",
		jobWith(`variable "x" { default = a }`, ""): "needs quotes",
		jobWith(small, ""):                          `stdin:3,1: invalid value of variable "x": Less.`,
		"{\"groups\": [\n{\"count\": \"2\"}]}":      "stdin:2: ",
	} {
		_, err := read(text, Input{})
		require.ErrorContains(t, err, want)
	}
	for data, warns := range map[string]bool{"  #!/bin/sh": true, "runcmd:\n- a": true, "#!/bin/sh\nusers:": false,
		"#cloud-config\nruncmd:": false, "{}": false} {
		f, err := read(jobWith("", "user_data = "+strconv.Quote(data)), Input{})
		require.NoError(t, err)
		require.Equal(t, warns, f.Warnings() != nil, data)
	}
}

func TestSourceHasNoSensitiveValue(t *testing.T) {
	t.Parallel()
	text := jobWith("variable \"x\" { sensitive = true }\nvariable \"y\" {}", `env = { A = upper(var.x), B = var.y }`)
	saved, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	f, err := read(saved, Input{Vars: map[string]string{"x": "pw", "y": "ü"}})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"A": "PW", "B": "ü"}, f.Spec.Groups[0].Env)
	require.Equal(t, &api.JobSource{Text: text, Variables: map[string]string{"y": "ü"},
		Omitted: []string{"x"}, Sensitive: []string{job.SensitiveHash("PW")}}, f.Spec.Source)

	_, err = read(jobWith(`variable "x" { sensitive = true }`, `dynamic "network" {
		for_each = split(",", var.x)
		labels = ["n"]
		content {}
	}`), Input{Vars: map[string]string{"x": "pw"}})
	require.ErrorContains(t, err, "for_each cannot be sensitive")
}

func TestTooManyFilesHaveALine(t *testing.T) {
	t.Parallel()
	group := `network "n" {}`
	for i := range 33 {
		group += fmt.Sprintf("\nfile \"/%d\" { content = \"\" }", i)
	}
	f, err := read(jobWith("", group), Input{})
	require.NoError(t, err)
	require.ErrorContains(t, f.Explain(job.Validate(&f.Spec)), `stdin:39,1: group "g": 33 file blocks are too many`)
}
