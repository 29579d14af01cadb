#!/usr/bin/env bash
# Runs the named simulations, or all of them. Each uses one processor, so two run at once.
#
# usage: tools/scripts/sim.sh FIRST SEEDS [NAME...]
#   FIRST  the first seed; 0: the seeds that have found bugs, then 1
#   SEEDS  the number of runs of a quick simulation; slower ones get a fraction of it
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

first=${1:?want the first seed} count=${2:?want the number of seeds}
shift 2

seeds() { echo "-sim.first $first -sim.seeds $(((count + $1 - 1) / $1))"; } # divisor
# The library rapid draws new cases in every run, and prints how to repeat a failure.
checks() { echo "-rapid.checks $(((count * $1 + $2 - 1) / $2))"; } # numerator denominator

# Each line has a name, and the arguments of go test. The slowest come first.
simulations="\
nodes        ./jepsen/nodesim -run ^TestSimNodes$ $(seeds 20)
splits       ./cluster/internal/replica -run ^TestSimSplits$ $(seeds 10)
exhausted    ./cluster -run ^TestANeededNode $(seeds 500)
full-disks   ./cluster -run ^TestSimFullDisks$ $(seeds 40)
failovers    ./cluster/internal/replica -run ^TestSimFailovers$ $(seeds 20)
placement    ./sharding -run ^Test(ClustersOfEverySizeKeepTheirCopysets|MessagesOfABatch)$
reads        ./cluster/internal/readindex -run ^TestSimReads$ $(seeds 1)
crash        ./raftlog -run ^TestSimCrash$ $(seeds 1)
power-cuts   ./transport/raftnet -run ^TestSimPowerCuts$ $(seeds 3)
coordinator  ./coordinator -run AreRightOrFail|AreWhole|AreHonest|AreHealed|AreExact|AreCountedOnce $(checks 5 3)
log          ./raftlog -run Model$ $(checks 2 3)
store        ./fsm ./fsm/catalogue -run Model$|DoNotMatter $(checks 1 6)
recovery     ./cmd/internal/recovery -run ^TestSimRecovery $(seeds 10)
bit-flips    ./cluster/internal/datadir -run ^TestSimFlippedBits$ $(seeds 10)
disk         ./jepsen/disk -run Model
scale        ./cluster/internal/controller ./cluster/internal/gossip -p 1 -v -run ^TestSimScale$ -scale
health       ./internal/health -run ^TestSim $(seeds 1)
backup       ./cmd/internal/backup -run ^TestSimBackup$ $(seeds 20)"

chosen() { # name...
	local name
	(($# > 0)) || echo "$simulations"
	for name in "$@"; do
		if ! grep "^$name " <<<"$simulations"; then
			echo "unknown simulation '$name', want one of: $(cut -d ' ' -f 1 <<<"$simulations" | xargs)" >&2
			return 2
		fi
	done
}

lines=$(chosen "$@")
cut -d ' ' -f 2- <<<"$lines" | GOGC=400 xargs -t -L 1 -P 2 go test -vet=off -count=1 -timeout 6h
