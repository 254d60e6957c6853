package command

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSecretFromPutToDelete(t *testing.T) {
	newJobCloud(t)
	const value = "a\x00\xff\r\n"
	put := func(value string, flags ...string) string {
		r := runWith(t, t.Context(), value, append([]string{"secret", "put", "db"}, flags...)...)
		require.Zero(t, r.code, r.err)
		return r.out + r.err
	}
	require.Equal(t, "db  version 1\n", put(value))
	require.Equal(t, value, run(t, "secret", "get", "db").out)
	require.NotContains(t, refused(t, "secret put db hunter2"), "hunter2")
	require.NotContains(t, run(t, "secret", "put", "db=hunter2").err, "hunter2")

	const program = "command = \"serve\"\nfile \"/db\" { secret = \"db\" }\nfile \"/a\" { content = \"1\\n2\" }"
	writeJob(t, `# key  = "mine"`, program, "count  = 2", "count = 0")
	do(t, "job run example.hcl")
	text, err := os.ReadFile("example.hcl")
	require.NoError(t, err)
	require.Equal(t, string(text), run(t, "job", "inspect", "-source", "example").out)
	require.Contains(t, put("next"), "or -deploy: example")
	writeJob(t, `# key  = "mine"`, strings.Replace(program, "2", "3", 1), "count  = 2", "count = 0")
	require.Contains(t, do(t, "job plan example.hcl"), "~ web  file \"/a\".content (in place)\n    - 2\n    + 3\n"+
		`~ web  file "/db".secret: db (version 1) => db (version 2) (in place)`)
	require.Contains(t, put("next", "-deploy"), "example  version 2")
	require.Regexp(t, `db +2 .* example +-`, do(t, "secret list"))
	require.Contains(t, refused(t, "secret delete db"), "used by job example")
	do(t, "job stop -purge example")
	do(t, "secret delete db")
}
