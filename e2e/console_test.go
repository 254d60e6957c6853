//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"image"
	"image/png"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
)

// TestConsolesRealGuest logs in to a real guest through noVNC, uses its serial console in a browser
// and in a terminal, uses SPICE through a separate proxy, and revokes the consoles.
func TestConsolesRealGuest(t *testing.T) {
	t.Parallel()
	a := newLibvirtDev(t)
	s := newStock(t, a, "kilonova-admin")
	bin, err := binary()
	require.NoError(t, err)
	run := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), bin, args...)
		cmd.Env = s.env
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return strings.TrimSpace(string(out))
	}
	s.run("image", "create", "--disk-format", "qcow2", "--container-format", "bare", "--file", guestImage(t), "mine")
	s.run("flavor", "create", "--ram", "128", "--disk", "1", "--vcpus", "1", "small")
	s.run("server", "create", "--image", "mine", "--flavor", "small", "logged-on")
	s.waitStatus("logged-on", "ACTIVE", 2*time.Minute)
	waitConsole(s, "logged-on", 5*time.Minute, "the guest has booted", func(c string) bool {
		return strings.Contains(c, "KILONOVA-GUEST-READY")
	})
	var vnc, serial struct{ URL string }
	s.json(&vnc, "console", "url", "show", "logged-on")
	s.json(&serial, "console", "url", "show", "--serial", "logged-on")
	require.True(t, strings.HasPrefix(serial.URL, "ws://"+a.ip), serial.URL)

	b := newBrowser(t)
	b.open(vnc.URL)
	b.do(chromedp.Click(chromedp.CSS("#fit")))
	b.answerUntil("123123123 ", map[string]string{
		"logged-on.novalocal login:": "root\r",
		"Password: ":                 "kilonova\r",
		"logged-on# ":                "expr 123123123000 / 1000 \r",
	})

	// The terminal and the page share the serial port. script provides the terminal.
	attach := exec.CommandContext(t.Context(), "script", "-qec", `"$BIN" instance console -attach logged-on`, os.DevNull)
	attach.Env = append(s.env, "BIN="+bin, "SHELL=/bin/sh")
	keys, err := attach.StdinPipe()
	require.NoError(t, err)
	var terminal output
	attach.Stdout, attach.Stderr = &terminal, &terminal
	require.NoError(t, attach.Start())
	answer := func(prompt, text string) {
		t.Helper()
		eventually(t, time.Minute, "the terminal shows "+prompt, func() error {
			if !strings.Contains(terminal.String(), prompt) {
				return fmt.Errorf("it ends with %q", tail(terminal.String(), 5))
			}
			return nil
		})
		_, err := io.WriteString(keys, text)
		require.NoError(t, err)
	}
	answer("Ctrl-] leaves", "\r")
	answer("login:", "root\r")
	answer("Password:", "kilonova\r")
	answer("# ", "echo terminal-$((6*7))\r")
	answer("terminal-42", "")
	b.open("http" + strings.TrimPrefix(serial.URL, "ws"))
	b.enter("echo page-$((6*7))\r")
	b.waitText("page-42")
	b.screenshot("serial", chromedp.CaptureScreenshot())
	answer("page-42", "\x1d")
	require.NoError(t, attach.Wait(), terminal.String())

	b.open(throughProxy(t, run("instance", "console", "-url", "-protocol", "spice", "logged-on")))
	require.Equal(t, append([]int{0}, slices.Repeat([]int{7}, 127)...), b.shortSPICETicket())
	b.waitScreen("123123123 ")
	b.do(chromedp.Click(chromedp.CSS("#screen canvas")))
	b.answerUntil("456456456 ", map[string]string{"logged-on# ": "expr 456456456000 / 1000 \r"})

	b.open(run("instance", "console", "-url", "-read-only", "logged-on"))
	b.waitText("read-only")
	b.do(chromedp.Click(chromedp.CSS("#fit")))
	b.waitScreen("123123123 ")
	run("instance", "console", "-revoke", "logged-on")
	b.waitText("the console was revoked")
	b.do(chromedp.Navigate(vnc.URL))
	b.waitText("invalid, expired or revoked")
	require.NotContains(t, a.out.String(), regexp.MustCompile(`[0-9a-f-]{36}$`).FindString(vnc.URL))
}

// throughProxy starts a console proxy with TLS, and returns the address of a page there.
func throughProxy(t *testing.T, page string) string {
	t.Helper()
	bin, err := binary()
	require.NoError(t, err)
	u, err := url.Parse(page)
	require.NoError(t, err)
	dir := t.TempDir()
	command := func(line string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), bin, strings.Fields(line)...)
		cmd.Dir = dir
		return cmd
	}
	require.NoError(t, command("tls ca create").Run())
	require.NoError(t, command("tls cert create -server -name proxy").Run())
	proxy := command("console-proxy -listen 127.0.0.1:0 -cert-file proxy.pem -key-file proxy-key.pem http://" + u.Host)
	var log output
	proxy.Stderr = &log
	require.NoError(t, proxy.Start())
	t.Cleanup(func() { _ = proxy.Wait() })
	eventually(t, time.Minute, "the proxy listens", func() error {
		if u.Host = regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(log.String()); u.Host == "" {
			return fmt.Errorf("its log is %q", log.String())
		}
		return nil
	})
	u.Scheme = "https"
	return u.String()
}

// browser is a tab of a headless Chromium.
type browser struct {
	t   *testing.T
	ctx context.Context
}

func newBrowser(t *testing.T) *browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	require.NoError(t, err, "install Debian's chromium (scripts/deps)")
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.DisableGPU,
		chromedp.Flag("no-proxy-server", true), chromedp.IgnoreCertErrors, chromedp.WSURLReadTimeout(2*time.Minute))
	if os.Getuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Minute)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	b := &browser{t, ctx}
	b.do(chromedp.EmulateViewport(1400, 1000))
	return b
}

func (b *browser) do(action chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	require.NoError(b.t, chromedp.Do(b.ctx, action))
}

// open opens the page of a console and waits for its connection.
func (b *browser) open(url string) {
	b.t.Helper()
	b.do(chromedp.Navigate(url))
	b.waitText("Connected")
}

// enter presses keys. chromedp.KeyEvent sends each character as an event of its own, which a page
// cannot prevent as it can with a real keyboard, so xterm.js would get it twice.
func (b *browser) enter(keys string) {
	b.t.Helper()
	for _, key := range keys {
		events := kb.Encode(key)
		down, up := events[0], events[len(events)-1]
		down.Text = string(key)
		for _, event := range []*input.DispatchKeyEventParams{down, up} {
			_, err := chromedp.Call(b.ctx, input.DispatchKeyEvent, *event)
			require.NoError(b.t, err)
		}
	}
}

func (b *browser) waitText(text string) {
	b.t.Helper()
	eventually(b.t, time.Minute, "the page shows "+text, func() error {
		page, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("document.body.innerText"))
		if err == nil && !strings.Contains(page, text) {
			return fmt.Errorf("it shows %q (`make build` builds the pages)", page)
		}
		return err
	})
}

// shortSPICETicket returns what the page of SPICE sends for an encrypted ticket of 127 sevens. A
// real one is that short only by chance, as the key and the padding are random.
func (b *browser) shortSPICETicket() []int {
	b.t.Helper()
	ticket, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]int](`{
		let sent;
		sc.send_ticket.call({ ws: { send: (message) => (sent = message) } }, Array(127).fill(7));
		[...new Uint8Array(sent).slice(-128)];
	}`))
	require.NoError(b.t, err)
	return ticket
}

// screenshot also saves the picture in the directory $KILONOVA_SCREENSHOTS, if that is set.
func (b *browser) screenshot(name string, take chromedp.Action[[]byte]) image.Image {
	b.t.Helper()
	data, err := chromedp.Run(b.ctx, take)
	require.NoError(b.t, err)
	if dir := os.Getenv("KILONOVA_SCREENSHOTS"); dir != "" {
		require.NoError(b.t, os.WriteFile(filepath.Join(dir, name+".png"), data, 0o644))
	}
	picture, err := png.Decode(bytes.NewReader(data))
	require.NoError(b.t, err)
	return picture
}

// waitScreen waits until a line of the guest's screen begins with text.
func (b *browser) waitScreen(text string) {
	b.t.Helper()
	eventually(b.t, time.Minute, "the screen shows "+text, func() error {
		return shows(b.screen(), text)
	})
}

// answerUntil answers the prompt on the last line of the guest's screen, again and again, until a
// line begins with text. One try is not enough: the emulated keyboard holds 16 bytes, and drops
// keys while a guest on a busy machine does not read them.
func (b *browser) answerUntil(text string, answers map[string]string) {
	b.t.Helper()
	const retryAfter = 15 * time.Second
	var answered string
	var answeredAt time.Time
	eventually(b.t, 5*time.Minute, "the screen shows "+text, func() error {
		screen := b.screen()
		missing := shows(screen, text)
		if missing == nil {
			return nil
		}
		answer := "\r" // brings back a prompt that other output has pushed up
		for prompt, keys := range answers {
			if len(screen) > 0 && spells(screen[len(screen)-1], prompt) {
				answer = keys
			}
		}
		if time.Since(answeredAt) > retryAfter || (answer != answered && answer != "\r") {
			b.enter(answer)
			answered, answeredAt = answer, time.Now()
		}
		return missing
	})
}

// screen returns the lines of the guest's screen that are not blank.
func (b *browser) screen() [][]string {
	b.t.Helper()
	lines := glyphs(b.screenshot("vnc", chromedp.Screenshot(chromedp.CSS("#screen canvas"))))
	return slices.DeleteFunc(lines, func(line []string) bool { return strings.Join(line, "") == "" })
}

// shows returns an error unless a line of the screen begins with text.
func shows(screen [][]string, text string) error {
	if slices.ContainsFunc(screen, func(line []string) bool { return spells(line, text) }) {
		return nil
	}
	return fmt.Errorf("none of its %d lines matches; set KILONOVA_SCREENSHOTS to see the screen", len(screen))
}

// glyphs splits the picture of a text console into lines of cells. A cell is the list of its
// bright pixels, so a blank one is "".
func glyphs(picture image.Image) (lines [][]string) {
	const height = 16
	size, width := picture.Bounds().Size(), 8
	if size.X == 720 { // VGA's text mode
		width = 9
	}
	for top := 0; top+height <= size.Y; top += height {
		var line []string
		for left := 0; left+width <= size.X; left += width {
			var cell []byte
			for i := range width * height {
				if _, green, _, _ := picture.At(left+i%width, top+i/width).RGBA(); green > 0x5000 {
					cell = append(cell, byte(i))
				}
			}
			line = append(line, string(cell))
		}
		lines = append(lines, line)
	}
	return lines
}

// spells reports whether a line begins with text in some font: spaces are blank, and two cells are
// equal exactly if their characters are. That needs no copy of the guest's font, but only
// recognizes a text with repeated characters.
func spells(line []string, text string) bool {
	if len(line) < len(text) {
		return false
	}
	for i := range len(text) {
		if (text[i] == ' ') != (line[i] == "") {
			return false
		}
		for j := range i {
			if (text[i] == text[j]) != (line[i] == line[j]) {
				return false
			}
		}
	}
	return true
}
