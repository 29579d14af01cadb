package main

// examples of commands, by their path below manykv, for the end of their help.
var examples = map[string]string{
	"up": `
manykv up
manykv up --dir /tmp/test --nodes 1 --port 7500
manykv up --dir /tmp/test --port auto --http auto --json`,
	"fault": `
manykv fault lose-next-answer
manykv fault fail-shard files readme.txt
manykv fault stop n2 --dir /tmp/test
manykv fault heal`,
	"server": `
manykv server --config /etc/manykv/manykv.toml
manykv server --config n1.toml --log-level debug --journal-bytes 1GiB`,
	"status": `
manykv status
manykv status --wait 2m
manykv status -o json`,
	"top": `
manykv top
manykv top --bucket files --rows 20
manykv top -o json`,
	"health": `
manykv health --http 127.0.0.1:9400 --ready`,
	"bench": `
manykv bench --duration 10s --ops get-many,set-many
manykv bench --batch 1000 --value-size 64 -o json
manykv bench --keys 5000000 --keep --ops ""
manykv bench --keys 5000000 --no-fill --ops get-many,half`,

	"cert ca":         `manykv cert ca --dir certs --cluster prod`,
	"cert node":       `manykv cert node --dir certs n1`,
	"cert gossip-key": `manykv cert gossip-key --dir certs`,
	"cert client": `
manykv cert client --dir certs app --addr 10.0.0.1:7400,10.0.0.2:7400
manykv cert client --dir certs laptop --addr 10.0.0.1:7400 --out laptop/`,
	"cert renew": `
manykv cert renew --dir certs n1
manykv cert renew n1 --host n1.example --host 10.0.0.1`,
	"cert list": `manykv cert list --dir certs`,

	"context add": `
manykv context add prod certs/client.toml
manykv context add test test/.manykv --use`,
	"context use": `manykv context use prod`,
	"context current": `
manykv context current`,
	"context list":   `manykv context list`,
	"context remove": `manykv context remove test`,

	"node add":     `manykv node add 10.0.0.4:7400`,
	"node list":    `manykv node list`,
	"node drain":   `manykv node drain n2 --within 1m`,
	"node undrain": `manykv node undrain n2`,
	"node remove":  `manykv node remove n4 --within 10m`,
	"node replace": `manykv node replace n3 10.0.0.4:7400`,

	"shard list": `manykv shard list`,
	"shard regroup": `manykv shard regroup --dry-run
manykv shard regroup`,
	"shard replicas": `manykv shard replicas 5 --dry-run
manykv shard replicas 5`,
	"shard split": `manykv shard split 2`,

	"user add": `
manykv user add admin --role admin --bucket '*'
manykv user add ann --role write --bucket 'team-*' --role read --bucket files
manykv user add default --role write --bucket redis --secret`,
	"user list":   `manykv user list`,
	"user remove": `manykv user remove ann`,
	"user set": `
manykv user set ann --role read --bucket files
manykv user set default --secret`,

	"backup": `
manykv backup cluster.backup --verify
manykv backup backups/ --keep 7
manykv backup s3://my-bucket/manykv/ --rate 100MiB
manykv backup s3://my-bucket/manykv/ --follow --keep-for 7d
manykv backup s3://my-bucket/manykv/ --list`,
	"history": `
manykv history backups/ orders order-17
manykv history backups/ orders --since 2026-12-28T09:00:00Z`,
	"restore": `
manykv restore cluster.backup
manykv restore s3://my-bucket/manykv/ --bucket files --as files-yesterday
manykv restore backups/ --at 2026-12-28T09:41:00Z --bucket orders --as orders-before`,
	"recover": `
manykv recover /mnt/n1 /mnt/n4
manykv recover /mnt/n1 /mnt/n4 --out new --node n1=n1.example:7400`,

	"kubernetes idle":  `manykv kubernetes idle`,
	"kubernetes certs": `manykv kubernetes certs --cluster kv --ca-secret kv-ca --secret kv-nodes --client-secret kv-client`,
	"debug log":        `manykv debug log --data-dir /var/lib/manykv --shard 1`,
	"check": `
manykv check
manykv check --status`,
	"debug hash": `
manykv debug hash --online
manykv debug hash --data-dir /var/lib/manykv`,

	"bucket create": `
manykv bucket create files
manykv bucket create accounts --hash-tags
manykv bucket create logs --ordered
manykv bucket create redis-1 --spread`,
	"bucket delete": `manykv bucket delete files`,
	"bucket list": `
manykv bucket list
manykv bucket list --long`,
	"bucket rename": `manykv bucket rename prices prices-2026`,
	"bucket replace": `
manykv bucket replace prices --with prices-next
manykv bucket replace prices --with prices-next --min-pairs 50% --keep-as prices-old`,
	"bucket set": `
manykv bucket set files --ordered
manykv bucket set files --ordered --wait 10m
manykv bucket set files --ordered=false
manykv bucket set redis --one-slot`,
	"get": `
manykv get files readme.txt
manykv get files readme.txt --read stale --context prod
manykv get sessions ann --with-ttl`,
	"set": `
manykv set files readme.txt hello --create
manykv set files photo.jpg --file photo.jpg
manykv set sessions ann token --ttl 30m
manykv set files offset -- -x`,
	"delete": `manykv delete files readme.txt`,
	"exists": `manykv exists files readme.txt`,
	"expire": `
manykv expire sessions ann 2h
manykv expire sessions ann --never`,
	"incr": `
manykv incr stats visits
manykv incr stats visits -5
manykv incr stats logins:ann --ttl 1m`,
	"cas": `
manykv cas locks leader me --absent --ttl 30s
manykv cas locks leader you --version 17`,
	"get-many": `
manykv get-many files a b c
manykv get-many files - < keys.txt`,
	"set-many": `
manykv set-many files a=1 b=2 --create
manykv set-many files < pairs.ndjson`,
	"delete-many": `
manykv delete-many files a b c
manykv delete-many files - < keys.txt
manykv delete-many files --prefix logs/2024-
manykv delete-many logs --to 2025-01-01`,
	"keys": `
manykv keys files
manykv keys files --limit 100
manykv keys files --prefix logs/ --sorted
manykv keys logs --from 2026-03 --to 2026-04 --limit 100`,
	"wasm watch": `
manykv wasm watch index.wasm --bucket-map =files
manykv wasm watch index.wasm --bucket-map =files --bucket-map index=index --prefix docs/`,
	"watch": `
manykv watch files
manykv watch files --prefix logs/ --present
manykv watch files --present --from "$TOKEN"`,
	"count": `
manykv count files
manykv count files --prefix logs/
manykv count logs --from 2026-03 --to 2026-04`,
	"copy": `
manykv copy files backup --create
manykv copy files files --prefix logs/ --to-config other/client.toml`,
	"import": `
manykv import files photos --create --verify
manykv import files files.ndjson --resume state
manykv import people people.csv --create --key-column id
manykv import features features.parquet --create --key-column id --value-column score
manykv import prices prices.parquet --key-column id --replace --keep-as prices-old
manykv import files - < pairs.csv
manykv import redis --from redis://127.0.0.1:6379/0 --create --replace`,
	"export": `
manykv export files files.ndjson
manykv export files files.parquet
manykv export files files.csv.gz
manykv export files - --format csv
manykv export files photos/ --prefix 2026/
manykv export logs march.ndjson --from 2026-03 --to 2026-04`,

	"wasm example": `manykv wasm example`,
	"wasm inspect": `manykv wasm inspect guest.wasm`,
	"wasm init": `
manykv wasm init js visitors
manykv wasm init rust visitors`,
	"wasm plug": `
manykv wasm plug guest.wasm -o app.wasm`,
	"wasm run": `
manykv wasm run guest.wasm --bucket-map =files
manykv wasm run report.wasm --bucket-map =files --dir data::/data --writable-dir out::/out`,
	"wasm serve": `
manykv wasm serve visitors.wasm --memory --bucket-map =visitors --guest-config title=Welcome
manykv wasm serve guest.wasm --bucket-map =files --listen 127.0.0.1:8080 --http 127.0.0.1:9480`,
	"version": `manykv version`,
	"man": `
manykv man | man -l -`,
}
