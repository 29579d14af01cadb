package virtual

import (
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestTimeIsVirtual(t *testing.T) {
	Run(t, func(t *testing.T) {
		l := Listen(t)
		defer l.Close()
		time.Sleep(10 * time.Minute)
		conn, err := Dial(t.Context(), "tcp", l.Addr().String())
		testkit.Must(t, err)
		defer conn.Close()
		if got, want := time.Since(start), 10*time.Minute+2*link.Latency; got != want {
			t.Errorf("%v have passed, want %v", got, want)
		}
	})
}

// scriptVariable selects what TestABadScript does.
const scriptVariable = "MANYKV_BAD_SCRIPT"

var badScripts = map[string]struct {
	run  func(t *testing.T)
	want string
}{
	"error": {func(t *testing.T) { t.Error("a wrong value") }, "a wrong value"},
	"panic": {func(*testing.T) { panic("a bug") }, "panic: a bug"},
	"exit":  {func(*testing.T) { os.Exit(0) }, "the script has failed"},
	"leak":  {func(*testing.T) { go func() { select {} }() }, "blocked goroutines remain"},
	"hang":  {func(*testing.T) { select {} }, "the script has not ended after 30m0s"},
	"stall": {func(*testing.T) {
		var mu sync.Mutex
		mu.Lock()
		time.AfterFunc(time.Second, mu.Unlock)
		mu.Lock()
	}, "[sync.Mutex.Lock, synctest bubble"},
}

func TestABadScript(t *testing.T) {
	name := os.Getenv(scriptVariable)
	if name == "" {
		t.Skip("TestBadScriptsFail runs this")
	}
	if name == "stall" {
		stallLimit = time.Second
	}
	Run(t, badScripts[name].run)
}

func TestBadScriptsFail(t *testing.T) {
	for name, script := range badScripts {
		test := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestABadScript$")
		test.Env = append(os.Environ(), scriptVariable+"="+name)
		if out, err := test.CombinedOutput(); err == nil || !strings.Contains(string(out), script.want) {
			t.Errorf("%s: got %v and\n%s\nwant a failure with %q", name, err, out, script.want)
		}
	}
}
