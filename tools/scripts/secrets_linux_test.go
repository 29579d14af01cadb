package scripts

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// TestKeysForComposeArePrivate runs the script as a user who cannot give files to the containers' user.
func TestKeysForComposeArePrivate(t *testing.T) {
	script, err := os.Open("../../deploy/secrets.sh")
	testkit.Must(t, err)
	defer script.Close()
	certs := t.TempDir()
	testkit.Must(t, os.Chmod(filepath.Dir(certs), 0o755))
	cmd := exec.CommandContext(t.Context(), "bash", "-c", `chmod 755 . && touch ca.crt ca.key gossip.key n1.crt n1.key && bash -s . n1`)
	cmd.Dir, cmd.Stdin = certs, script
	if os.Geteuid() == 0 {
		const nobody = 65534
		testkit.Must(t, os.Chown(certs, nobody, nobody))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	// A container sees only n1, and must be able to read it.
	for name, want := range map[string]fs.FileMode{".": 0o700, "n1": 0o755, "n1/node.key": 0o644, "n1/gossip.key": 0o644} {
		info, err := os.Stat(filepath.Join(certs, name))
		testkit.Must(t, err)
		if got := info.Mode().Perm(); got != want {
			t.Errorf("%s has the mode %v, want %v", name, got, want)
		}
	}
}
