package redis

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

const taggedBucket = sharding.HashTags | 1

// parseTasks returns the tasks of commands such as "set a 1; get a".
func parseTasks(t *testing.T, bucket uint64, commands string) []*task {
	t.Helper()
	s := &Server{table: newTable()}
	s.cfg.Limits = s.cfg.Limits.WithDefaults()
	s.cfg.TagOrder, s.cfg.Timeout = true, testkit.Limit
	p := &pipeline{c: &conn{s: s, ctx: t.Context()}}
	p.c.in.Memory = &resp.Share{Of: resp.NewMemory(1<<30, 0)}
	for line := range strings.SplitSeq(strings.TrimSuffix(commands, ";"), ";") {
		args := bytes.Fields([]byte(line))
		cmd, err := s.table.find(args)
		if err != nil {
			t.Fatal(err)
		}
		p.add(cmd, args)
	}
	tasks := make([]*task, len(p.ops))
	for i := range p.ops {
		p.ops[i].classify(bucket, &s.cfg)
		tasks[i] = &p.ops[i].task
	}
	return tasks
}

func stepsOf(tasks []*task) string {
	var steps []string
	for _, task := range tasks {
		steps = append(steps, fmt.Sprint(task.step))
	}
	return strings.Join(steps, " ")
}

func TestPlans(t *testing.T) {
	for _, c := range []struct{ pipeline, inOrder, byTag string }{
		{"set counter 1; del lock", "0 1", "0 0"},
		{"set {a}counter 1; del {a}lock", "0 0", "0 0"},
		{"get data; del lock", "0 0", "0 0"},
		{"set {a}x 1; del lock; del {a}y", "0 1 2", "0 0 0"},
		{"set lock 1 nx; get data", "0 1", "0 1"},
		{"incr a; get a; get b", "0 0 1", "0 0 1"},
		{"mset a 1 b 2; expire a 5; expire b 5", "0 1 2", "0 1 1"},
		{"eval return 1 a; eval return 1 b; eval return 1 a; del c", "0 1 2 3", "0 0 0 0"},
		{"set a 1; eval return 2 {b}x {b}y; get {b}z; get a", "0 1 1 2", "0 0 0 1"},
		{"incr a; incr b; mget a b; hgetall c; incr d", "0 1 2 2 2", "0 0 1 1 0"},
	} {
		tasks := parseTasks(t, taggedBucket, c.pipeline)
		planInOrder(tasks)
		if stepsOf(tasks) != c.inOrder {
			t.Errorf("%s: steps %s in order, want %s", c.pipeline, stepsOf(tasks), c.inOrder)
		}
		planByTag(taggedBucket, tasks)
		if stepsOf(tasks) != c.byTag {
			t.Errorf("%s: steps %s by tag, want %s", c.pipeline, stepsOf(tasks), c.byTag)
		}
		if steps := planInOrder(parseTasks(t, taggedBucket|sharding.OneSlot, c.pipeline)); steps != 1 {
			t.Errorf("%s: %d steps in one slot, want 1", c.pipeline, steps)
		}
	}
}

// TestIdiomsTakeFewSteps: by tag, the number of steps does not grow with the number of keys.
func TestIdiomsTakeFewSteps(t *testing.T) {
	for idiom, want := range map[string]int{
		"set # v; expire # 5": 1, "incr #; expire # 5": 1, "del #; set # v": 1, "hset # f v; expire # 5": 1, "del #; hset # f v; expire # 5": 1,
		"setbit bits 1 1; getbit bits 2": 1, "get #; expire # 5": 2, "incr #; expire # 5; ttl #": 2, "del #": 1, "set # v; get #x": 2, "set # v; del #x": 1,
		"eval return 1 #": 1, "eval return 1 #; pttl #": 2,
	} {
		var pipeline strings.Builder
		for i := range 1000 {
			pipeline.WriteString(strings.ReplaceAll(idiom, "#", fmt.Sprint("key", i)) + ";")
		}
		if got := planByTag(taggedBucket, parseTasks(t, taggedBucket, pipeline.String())); got != want {
			t.Errorf("%s: %d steps, want %d", idiom, got, want)
		}
	}
}

// precedes reports whether the execution of a plan makes task a take effect before task b, which follows it.
func precedes(a, b *task) bool {
	readsFirst := func(t *task) bool { return !t.writes && !t.combined }
	if a.step != b.step {
		return a.step < b.step
	}
	return readsFirst(a) || !readsFirst(b) && !a.solo && !b.solo && a.tag == b.tag
}

func randomTasks(r *rand.Rand) []*task {
	tasks := make([]*task, 1+r.IntN(40))
	for i := range tasks {
		t := &task{writes: r.IntN(8) > 2}
		for range 1 + r.IntN(8)/7 {
			t.keys = append(t.keys, []string{"a", "b", "c", "{a}x", "{t}1", "{t}2"}[r.IntN(6)])
		}
		t.tag, t.solo = sharding.TagOf(taggedBucket, t.keys[0]), !sameTag(taggedBucket, t.keys) || r.IntN(20) == 0
		if r.IntN(3) == 0 {
			t.partOf = new(dividedTransaction)
			if i > 0 && tasks[i-1].partOf != nil && r.IntN(4) > 0 {
				t.partOf = tasks[i-1].partOf
			}
		}
		tasks[i] = t
	}
	return tasks
}

// TestPlanModel checks the rules of order for each pair of tasks in random plans.
func TestPlanModel(t *testing.T) {
	testkit.SkipIfShort(t)
	for seed := range uint64(5000) {
		tasks, inOrder := randomTasks(rand.New(rand.NewPCG(seed, 0))), seed%2 == 0
		if inOrder {
			planInOrder(tasks)
		} else {
			planByTag(taggedBucket, tasks)
		}
		for j, b := range tasks {
			for i, a := range tasks[:j] {
				sharesTag := slices.ContainsFunc(a.keys, func(key string) bool {
					return slices.ContainsFunc(b.keys, func(other string) bool { return sameTag(taggedBucket, []string{key, other}) })
				})
				oneTransaction := a.partOf != nil && a.partOf == b.partOf
				must := inOrder && !oneTransaction || !inOrder && (sharesTag || !a.writes && !b.writes)
				if must && !precedes(a, b) {
					t.Fatalf("seed %d: task %d %+v may overtake task %d %+v", seed, j, *b, i, *a)
				}
			}
		}
	}
}
