//go:build linux

package nemesis

import (
	"slices"
	"time"

	"github.com/manykv/manykv/jepsen/testbed"
)

// The kinds of faults.
const (
	KillNode      = "kill a node"
	KillLeader    = "kill a leader"
	KillMajority  = "kill a majority"
	KillAll       = "kill all nodes"
	Pause         = "pause a leader"
	PauseTwo      = "pause two leaders"
	PauseMajority = "pause a majority"
	Rolling       = "rolling restart"
	Exchange      = "exchange a node for another version"
	Renewal       = "renew certificates"
	ChangeCA      = "change the CA"
	CrashPoint    = "crash at a point"
	ClockJump     = "clock jump"
	ClockOutage   = "outage with a wrong clock"
	WrongRestart  = "restart with all clocks wrong"
	StepAndReboot = "reboot after all clocks were behind"
	Sleep         = "all machines sleep"
	CopiedDir     = "start a copied data directory"

	Split      = "split a shard"
	SplitCrash = "crash during a split"
	AddNode    = "add a node"
	RemoveNode = "remove a node"

	Halves    = "partition: halves"
	Isolate   = "partition: a leader alone"
	Refused   = "partition: a leader refused"
	Delayed   = "partition: a leader refused while replies are in flight"
	Ring      = "partition: ring of majorities"
	Bridge    = "partition: bridge"
	OneWay    = "one-way cut"
	Flapping  = "flapping links"
	Latency   = "latency"
	Loss      = "loss"
	Reorder   = "duplicates and reordering"
	Corrupt   = "corrupted packets"
	SlowLinks = "slow links"
	Blocked   = "only TCP or only UDP passes"

	PowerOne    = "power cut: a node"
	PowerAll    = "power cut: all nodes"
	PowerSlow   = "power cut: all nodes during slow syncs"
	WriteError  = "disk: failed write"
	AllJournals = "disk: all journals fail"
	SyncError   = "disk: failed sync"
	DiskFull    = "disk: full"
	AllFill     = "disk: all fill"
	SlowSync    = "disk: slow sync"
	SlowKill    = "disk: slow syncs and a killed leader"
	Throttled   = "disk: throttled"
	HungSync    = "disk: hung sync"
	FlippedBits = "disk: flipped bits"

	SlowProcessor   = "health: slow processor"
	SlowDisk        = "health: slow disk"
	SlowLink        = "health: slow link"
	Drain           = "health: drain"
	LastingDeath    = "health: lasting death"
	DamagedTables   = "health: damaged tables"
	DamagedJournals = "health: damaged journals"

	CrashAtLimits   = "limits: a crash during a large change"
	OneFullAtLimits = "limits: one disk is full"
	AllFullAtLimits = "limits: all disks are full"
)

// Record describes a fault that was injected.
type Record struct {
	Kind   string   `json:"kind"`
	Nodes  []string `json:"nodes"`
	Detail string   `json:"detail,omitempty"`
	Round  int      `json:"round"` // faults of one round overlap
	Begin  int64    `json:"begin"` // nanoseconds since the history began
	End    int64    `json:"end"`   // when the fault was undone
	// ClientLinks are the nodes whose TCP connections with the clients the fault has affected.
	ClientLinks []string `json:"client_links,omitempty"`
	// Awaited is set if the next round started only when every shard accepted writes.
	Awaited bool `json:"awaited,omitempty"`
	// Void is set if the cluster refused the split or the drain.
	Void bool `json:"void,omitempty"`
}

// splits reports whether a kind of fault splits a shard.
func splits(kind string) bool { return kind == Split || kind == SplitCrash }

// ChangesLayout reports whether a kind of fault changes the cluster's shards or nodes.
func ChangesLayout(kind string) bool { return splits(kind) || kind == AddNode || kind == RemoveNode }

// repairs reports whether a kind of fault lasts until the cluster has rebuilt replicas.
func repairs(kind string) bool {
	return kind == LastingDeath || kind == DamagedTables || kind == DamagedJournals
}

// TestsHealth reports whether a kind of fault lasts until the cluster reacts to it (health.go).
func TestsHealth(name string) bool {
	return slices.ContainsFunc(kinds(), func(k kind) bool { return k.name == name && k.needs&needsHealth != 0 })
}

// opensRound reports whether a kind of fault must be the first of its round, and releases the others.
func opensRound(kind string) bool { return ChangesLayout(kind) || TestsHealth(kind) }

// kind is a kind of fault. Kinds that need a network or disks that the cluster does not have
// are ruled out.
type kind struct {
	name   string
	needs  need
	weight int // relative frequency
	do     func(*injection) error
}

// need is a requirement of a kind.
type need uint16

const (
	needsNet          need = 1 << iota
	needsDisks             // disks that can fail
	needsPoints            // a build that can be made to die at named places
	needsReleases          // builds of other versions
	needsCertificates      // certificates that manykv can replace
	needsClock             // a build whose clocks can be set
	needsCurrent           // no released versions
	needsFive              // at least five nodes
	needsAdmin             // a client that changes the layout
	needsProgram           // nodes that run manykv itself, which takes flags
	needsBurst             // clients that work at the documented limits
	needsHealth            // a place in Nemesis.Health, and no released versions
	needsNaming            // a place in Nemesis.Kinds, because it takes minutes or only serves one test
)

// kinds returns all kinds of faults.
func kinds() []kind {
	return []kind{
		{KillNode, 0, 6, (*injection).killNode},
		{KillLeader, 0, 8, (*injection).killLeader},
		{KillMajority, 0, 4, (*injection).killMajority},
		{KillAll, 0, 4, (*injection).killAll},
		{Pause, 0, 8, (*injection).pauseLeader},
		{PauseTwo, 0, 6, (*injection).pauseTwo},
		{PauseMajority, 0, 3, (*injection).pauseMajority},
		{Rolling, 0, 2, (*injection).rolling},
		{Exchange, needsReleases, 8, (*injection).exchange},
		{Renewal, needsCertificates, 6, (*injection).renewal},
		{ChangeCA, needsCertificates, 2, (*injection).changeCA},
		{CrashPoint, needsPoints, 8, (*injection).crashPoint},
		{ClockJump, needsClock, 3, (*injection).clockJump},
		{ClockOutage, needsClock, 3, (*injection).clockOutage},
		{WrongRestart, needsClock | needsCurrent | needsAdmin, 2, (*injection).wrongRestart},
		{StepAndReboot, needsClock | needsCurrent, 2, (*injection).stepAndReboot},
		{Sleep, needsClock | needsCurrent, 2, (*injection).sleep},
		{CopiedDir, needsProgram, 3, (*injection).copiedDir},

		{AddNode, needsAdmin, 7, (*injection).addNode},
		{Split, needsAdmin, 12, (*injection).splitShard},
		{SplitCrash, needsAdmin | needsPoints, 4, (*injection).crashInSplit},
		{RemoveNode, needsAdmin, 7, (*injection).removeNode},

		{Halves, needsNet, 5, (*injection).halves},
		{Isolate, needsNet, 7, (*injection).isolate},
		{Refused, needsNet, 5, (*injection).refused},
		{Delayed, needsNet, 3, (*injection).refusedWithRepliesInFlight},
		{Ring, needsNet | needsFive, 4, (*injection).ring},
		{Bridge, needsNet, 4, (*injection).bridge},
		{OneWay, needsNet, 5, (*injection).oneWay},
		{Flapping, needsNet, 3, (*injection).flapping},
		{Latency, needsNet, 3, (*injection).latency},
		{Loss, needsNet, 3, (*injection).loss},
		{Reorder, needsNet, 3, (*injection).reorder},
		{Corrupt, needsNet, 2, (*injection).corrupt},
		{SlowLinks, needsNet, 2, (*injection).slowLinks},
		{Blocked, needsNet, 4, (*injection).blocked},

		{PowerOne, needsDisks, 5, (*injection).powerOne},
		{PowerAll, needsDisks, 9, (*injection).powerAll},
		{PowerSlow, needsDisks, 3, (*injection).powerCutOnSlowDisks},
		{WriteError, needsDisks, 2, (*injection).writeError},
		{AllJournals, needsDisks | needsNaming, 1, (*injection).allJournalsFail},
		{SyncError, needsDisks, 3, (*injection).syncError},
		{DiskFull, needsDisks, 2, (*injection).diskFull},
		{AllFill, needsDisks, 3, (*injection).allFill},
		{SlowSync, needsDisks, 3, (*injection).slowSync},
		{SlowKill, needsDisks, 3, (*injection).killOnSlowDisks},
		{Throttled, needsDisks, 5, (*injection).throttled},
		{HungSync, needsDisks, 2, (*injection).hungSync},
		{FlippedBits, needsDisks, 2, (*injection).flippedBits},

		// They first occur in this order, which gives a slow node time to recover before the next one.
		// The longest comes last, because a repair that has begun is completed even if the run ends.
		{Drain, needsHealth, 2, (*injection).drain},
		{SlowProcessor, needsHealth, 1, slowing(testbed.SlowProcessor)},
		{DamagedJournals, needsHealth | needsDisks, 1, (*injection).damagedJournals},
		{SlowDisk, needsHealth | needsDisks, 1, slowing(testbed.SlowDisk)},
		{DamagedTables, needsHealth | needsDisks, 1, (*injection).damagedTables},
		{SlowLink, needsHealth | needsNet, 1, slowing(testbed.NarrowLink, testbed.LossyLink)},
		{LastingDeath, needsHealth, 1, (*injection).lastingDeath},

		{AllFullAtLimits, needsBurst | needsDisks | needsAdmin | needsNaming, 1, (*injection).allFullAtLimits},
		{OneFullAtLimits, needsBurst | needsDisks | needsAdmin | needsNaming, 1, (*injection).oneFullAtLimits},
		{CrashAtLimits, needsBurst | needsDisks | needsNaming, 1, (*injection).crashAtLimits},
	}
}

// Durations of faults. A leader is replaced after 2.2 s of silence.
const (
	// stuckTime is how long a shard may refuse writes between two rounds before it counts as
	// stuck. Nodes may have much to catch up with. The report compares each recovery with the promised bound.
	stuckTime = 20 * time.Second
	// quietTime is the minimum time without faults between two rounds: shorter than an
	// election, so that the next round may interrupt one. longestQuiet is long enough for
	// callers to make progress.
	quietTime, longestQuiet = 300 * time.Millisecond, 3 * time.Second
	// latestBegin is the maximum time between the start of a round and that of a fault.
	latestBegin = time.Second
	// latestInSplit replaces it in a round with a split, which takes about as long.
	latestInSplit = 150 * time.Millisecond
	// shortestPause and longestPause bound a pause: from well below that silence
	// to twice as long.
	shortestPause, longestPause = 100 * time.Millisecond, 5 * time.Second
	// shortestOutage and longestOutage bound the pause of a majority: longer than the timeouts of
	// clients, and than the 10 s for which a node tries a command.
	shortestOutage, longestOutage = 11 * time.Second, 13 * time.Second
	// shortestDown and longestDown bound the time before a killed node is started
	// again.
	shortestDown, longestDown = 300 * time.Millisecond, 2 * time.Second
	// shortestCut and longestCut bound a fault of the network.
	shortestCut, longestCut = 500 * time.Millisecond, 8 * time.Second
	// electionTime limits the wait for the successor of a paused leader.
	electionTime = 4 * time.Second
	// ask is the interval and the timeout of requests for the current leaders: a paused
	// node does not answer.
	ask = 200 * time.Millisecond
)

// Names returns the names of all kinds.
func Names() []string {
	var names []string
	for _, k := range kinds() {
		names = append(names, k.name)
	}
	return names
}
