package backup

import (
	"context"
	"encoding/binary"
	"maps"
	"net/http"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/cmd/internal/backup/s3"
	"github.com/manykv/manykv/internal/testkit"
)

// withTwoBases runs a test at minute 6 of an archive that keeps 3 minutes. The first base's moments
// have expired at minute 8, so its files are due for deletion at minute 11.
func withTwoBases(t *testing.T, test func(s *script, first, second string)) {
	synctest.Test(t, func(t *testing.T) {
		s := newScriptKeeping(t, 3*time.Minute)
		first, second := s.baseAt(2), s.baseAt(5)
		s.auditTo(6)
		test(s, first, second)
	})
}

func TestRetentionWithdrawsMomentsLongBeforeItDeletes(t *testing.T) {
	withTwoBases(t, func(s *script, first, _ string) {
		s.auditTo(10)
		testkit.Must(s.t, s.wantPeriods(7, 10))
		s.wantFile(first, true)
		s.auditTo(11)
		s.wantFile(first, false)
		s.wantNote("deleted the files from shelf/" + first + " to " + segmentName(4) + " (5 in all)")
		s.KeepFor = time.Hour
		s.auditTo(12)
		testkit.Must(s.t, s.wantPeriods(5, 12))
	})
}

func TestRetentionKeepsTheLastGoodBase(t *testing.T) {
	for _, damage := range []func(*shelf, string){
		func(s *shelf, name string) { delete(s.files, name) },
		func(s *shelf, name string) { s.files[name] = s.files[name][:40] },
	} {
		withTwoBases(t, func(s *script, first, second string) {
			damage(s.shelf, second)
			s.auditTo(13)
			s.wantNote("a new full backup is needed")
			if p, err := s.archive().planLatest(s.t.Context()); err != nil || p.bases[0].Name != first {
				s.t.Errorf("got %+v, %v, want a plan from the first base", p, err)
			}
			s.baseAt(14)
			s.auditTo(19)
			s.wantFile(first, true)
			s.auditTo(20)
			s.wantFile(first, false)
			testkit.Must(s.t, s.wantPeriods(17, 20))
		})
	}
}

func TestRetentionReadsABaseBeforeItReliesOnIt(t *testing.T) {
	key, err := age.GenerateX25519Identity()
	testkit.Must(t, err)
	keys := []age.Recipient{key.Recipient()}
	for name, c := range map[string]struct {
		keys   []age.Recipient
		damage func([]byte) []byte
	}{
		"encrypted and truncated": {keys, func(b []byte) []byte { return b[:len(b)-1] }},
		"encrypted and modified":  {keys, func(b []byte) []byte { return append(b[:len(b)-1], ^b[len(b)-1]) }},
		"plain with a bad block": {nil, func(b []byte) []byte {
			end := len(b) - endBytes
			manifest := int64(binary.BigEndian.Uint64(b[end:]))
			return appendEnd(slices.Insert(b[:end], len(magic), make([]byte, 8)...), manifest+8)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScriptKeeping(t, 3*time.Minute)
				s.to.recipients = c.keys
				first, second := s.baseAt(2), s.baseAt(5)
				s.shelf.files[second] = c.damage(s.shelf.files[second])
				s.auditTo(13)
				s.wantNote("a new full backup is needed")
				if p, err := s.archive().planLatest(t.Context()); err != nil || p.bases[0].Name != first {
					t.Errorf("got %+v, %v, want a plan from the first base", p, err)
				}
				s.baseAt(14)
				s.auditTo(20)
				s.wantFile(first, false)
				testkit.Must(t, s.wantPeriods(17, 20))
			})
		})
	}
}

func TestRetentionFreesAFullTarget(t *testing.T) {
	testFullTarget(t, syscall.ENOSPC)
	testFullTarget(t, &s3.Error{Status: http.StatusInsufficientStorage})
	testFullTarget(t, &s3.Error{Status: http.StatusBadRequest, Code: "XMinioAdminBucketQuotaExceeded"})
}

func testFullTarget(t *testing.T, full error) {
	withTwoBases(t, func(s *script, first, second string) {
		time.Sleep(time.Hour) // in which no segment can be stored
		s.noteIfFull(&s3.Error{Status: http.StatusBadRequest, Code: "ExpiredToken"})
		s.noteIfFull(&s3.Error{Status: http.StatusForbidden, Code: "AccessDenied"})
		testkit.Must(s.t, s.audit(s.t.Context()))
		s.wantFile(first, true)
		s.noteIfFull(full)
		testkit.Must(s.t, s.audit(s.t.Context()))
		s.wantFile(first, false)
		s.wantFile(second, true)
		testkit.Must(s.t, s.wantPeriods(5, 6))
		testkit.Must(s.t, verifyArchive(s.t, s.to))
		_, err := s.archive().plan(s.t.Context(), s.minute(4))
		wantError(s.t, err, ErrNoMoment, "before the earliest moment")
	})
}

func TestAFullTargetHidesNoLoss(t *testing.T) {
	withTwoBases(t, func(s *script, _, _ string) {
		time.Sleep(time.Hour)
		s.noteIfFull(syscall.ENOSPC)
		testkit.Must(s.t, s.audit(s.t.Context()))
		s.KeepFor = 0 // so that no later segment withdraws the deleted moments
		s.auditTo(9)
		testkit.Must(s.t, s.wantPeriods(5, 9))
		delete(s.shelf.files, segmentName(7))
		wantError(s.t, s.wantPeriods(5, 6), ErrDamaged, segmentName(7))
	})
}

func TestALifecycleRuleIsReportedAsDamage(t *testing.T) {
	for _, marked := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newScriptKeeping(t, time.Hour)
			s.baseAt(2)
			second := s.baseAt(5)
			if !marked {
				s.chain.Bases[0].Marked = false
				delete(s.shelf.files, markerName(s.chain.Bases[0]))
			}
			s.auditTo(6)
			maps.DeleteFunc(s.shelf.files, func(name string, _ []byte) bool { return name < second })
			wantError(t, s.wantPeriods(5, 6), ErrDamaged, segmentName(4))
		})
	}
}

func (s *script) holdMinute(minute int) (release func()) {
	a := s.archive()
	_, release, err := s.planAndHold(s.t.Context(), a, func(ctx context.Context) (*plan, error) {
		return a.plan(ctx, s.minute(minute))
	})
	testkit.Must(s.t, err)
	return release
}

func TestRetentionWaitsForARestore(t *testing.T) {
	withTwoBases(t, func(s *script, first, _ string) {
		release := s.holdMinute(4)
		s.auditTo(30) // longer than one hold lasts
		s.wantFile(first, true)
		release()
		s.auditTo(31)
		s.wantFile(first, false)
	})
}

func TestTheHoldOfAKilledRestoreExpires(t *testing.T) {
	withTwoBases(t, func(s *script, first, _ string) {
		_, err := s.to.writeHold(s.t.Context(), first)
		testkit.Must(s.t, err)
		s.auditTo(20)
		s.wantFile(first, true)
		s.auditTo(30)
		s.wantFile(first, false)
	})
}

func TestARestoreWithReadOnlyAccessWarns(t *testing.T) {
	withTwoBases(t, func(s *script, _, _ string) {
		s.runTo(7)
		s.shelf.readOnly = true
		s.holdMinute(4)()
		s.wantNote("cannot mark the files as in use")
	})
}

func TestRestartsDoNotShortenTheDeletionDelay(t *testing.T) {
	t.Parallel()
	simulate(t, nil, 0, func(s *simulation) {
		s.keepFor = 4 * time.Minute
		s.begin()
		time.Sleep(3 * time.Minute)
		first := s.archive().bases[0]
		s.keepFor = 10 * time.Second
		for i := range 4 {
			s.start()
			time.Sleep(28 * time.Second)
			if !s.archive().lists(first) {
				s.t.Fatalf("%s is gone after %d restarts, want that it stays for 2 minutes", first, i+1)
			}
		}
		time.Sleep(2 * time.Minute)
		if s.archive().lists(first) {
			s.t.Errorf("%s is left after its delay", first)
		}
	})
}

func TestDelaysAreFewAndNeverEndEarly(t *testing.T) {
	const delay = 800 // seconds, in each of which one moment is withdrawn
	var delays []Delay
	for now := range Moment(3 * delay) {
		delays = delaysAfter(delays, time.Second, Delay{From: now, Left: delay * time.Second})
		kept := now - delays[0].From
		if len(delays) > delaySteps+1 || kept < min(now, delay) || kept > delay+delay/delaySteps {
			t.Fatalf("after %d s, %d delays keep the last %d s", now, len(delays), kept)
		}
	}
}
