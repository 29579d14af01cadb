package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/manykv/manykv/internal/benchload"
)

// maxWriteWarmUps bounds the wait for a cluster whose leaders keep changing.
const maxWriteWarmUps = 6

// runBaseline compares three nodes with Valkey in reads, and with another version of manykv in writes.
// Only one of the two peers exists at a time, to save memory.
func runBaseline(ctx context.Context, o *options, about *report) (err error) {
	if err := o.checkMode(o.name, []string{o.release, o.valkey}, "keep", "dir", "into", "callers"); err != nil {
		return err
	}
	if given("rows") {
		if err := o.rows.check("rows", list{"get-many", "set-many"}); err != nil {
			return err
		}
	}
	o.withMemory(threeNodesMemory)
	s, err := openEmpty(ctx, o, "manykv", nodes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.remove()) }()
	about.addVersion(s.version)
	if err := s.grow(ctx, o.keys); err != nil {
		return err
	}
	var reads, writes string
	if o.rows.has("get-many") {
		if reads, err = s.readsBesideValkey(ctx, about); err != nil {
			return err
		}
	}
	if o.rows.has("set-many") {
		if writes, err = s.writesBesideBaseline(ctx); err != nil {
			return err
		}
	}
	fmt.Printf("%s%s keys, random values of %d bytes, batches of %d keys, %d callers; "+
		"medians of %d alternating rounds, of %g s for reads and %g s for writes. %s\n\n| three nodes | manykv | compared with | its result | ratio |\n|---|--:|---|--:|--:|\n%s%s",
		about.heading(), thousands(float64(o.keys)), o.value, o.batch, oneNodeCallers, o.rounds, about.Seconds, about.WriteSeconds, o.memoryNote(), reads, writes)
	return nil
}

// readsBesideValkey returns the table's row for get-many.
func (s *subject) readsBesideValkey(ctx context.Context, about *report) (text string, err error) {
	peer, err := openEmpty(ctx, s.o, "valkey", nodes)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, peer.remove()) }()
	about.addVersion(peer.version)
	if err := peer.grow(ctx, s.o.keys); err != nil {
		return "", err
	}
	if err := errors.Join(s.warmUp(ctx, oneNodeCallers), peer.warmUp(ctx, oneNodeCallers)); err != nil {
		return "", err
	}
	rates := make(map[*subject][]float64)
	for _, store := range inTurn(s.o.rounds, []*subject{s, peer}) {
		r, _, err := store.measureReads(ctx)
		if err != nil {
			return "", err
		}
		rates[store] = append(rates[store], r.KeysPerSec)
	}
	return ratioRow("cached `get-many`, keys/s", median(rates[s]), "Valkey", median(rates[peer])), nil
}

// writesBesideBaseline returns the table's rows for set-many. Each cluster is suspended outside its rounds.
// Waiting for it to settle instead would let it put off compactions until nobody measures.
func (s *subject) writesBesideBaseline(ctx context.Context) (text string, err error) {
	own := *s.o
	own.manykv = own.release
	peer, err := openEmpty(ctx, &own, "manykv-baseline", nodes)
	if err != nil {
		return "", err
	}
	defer func() {
		err = errors.Join(err, s.signal(syscall.SIGCONT), peer.signal(syscall.SIGCONT), peer.remove())
	}()
	if err := peer.grow(ctx, s.o.keys); err != nil {
		return "", err
	}
	if err := errors.Join(s.signal(syscall.SIGSTOP), peer.signal(syscall.SIGSTOP)); err != nil {
		return "", err
	}
	rates, tails := make(map[*subject][]float64), make(map[*subject][]float64)
	for range s.o.rounds {
		for _, store := range []*subject{s, peer} { // not inTurn: every round must follow an equally long suspension
			r, err := store.resumeWrites(ctx)
			if err != nil {
				return "", err
			}
			rates[store], tails[store] = append(rates[store], r.KeysPerSec), append(tails[store], r.P999)
		}
	}
	name := "`" + filepath.Base(own.release) + "`"
	return ratioRow("sustained `set-many`, keys/s", median(rates[s]), name, median(rates[peer])) +
		ratioRow("its 99.9th percentile, ms", median(tails[s]), name, median(tails[peer])), nil
}

// resumeWrites resumes a suspended cluster for one round of set-many. The nodes first elect and balance
// their leaders, so the round begins only after a warm-up without elections.
func (s *subject) resumeWrites(ctx context.Context) (r benchload.Result, err error) {
	if err := s.signal(syscall.SIGCONT); err != nil {
		return r, err
	}
	for range maxWriteWarmUps {
		_, elections, err := s.writeFor(ctx, s.o.warmUp)
		if err != nil {
			return r, err
		}
		if elections == 0 {
			break
		}
	}
	r, elections, err := s.writeFor(ctx, s.o.writeDuration)
	if err != nil {
		return r, err
	}
	progress("%-15s %s, p99.9 %.0f ms; %d MiB written, %.0f elections", s.name, summary(r), r.P999, r.Keys*int64(keySize+s.o.value)>>20, elections)
	return r, s.signal(syscall.SIGSTOP)
}

// writeFor measures set-many, and counts the elections in that time.
func (s *subject) writeFor(ctx context.Context, d time.Duration) (r benchload.Result, elections float64, err error) {
	const terms = "manykv_shard_term"
	before, err := s.metricSum(ctx, terms)
	if err != nil {
		return r, 0, err
	}
	if r, err = s.measure(ctx, "set-many", oneNodeCallers, d); err != nil {
		return r, 0, err
	}
	after, err := s.metricSum(ctx, terms)
	return r, (after - before) / nodes, err
}
