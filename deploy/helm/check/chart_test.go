package check

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/lint"
	"helm.sh/helm/v3/pkg/lint/support"
	"sigs.k8s.io/yaml"
)

// given are values that people set, and what must come out.
var given = []struct{ name, values, has, hasNot string }{
	{name: "nothing", has: "--ca-secret=kv-manykv-ca", hasNot: "kind: NetworkPolicy"},
	{name: "scaled", values: "replicas: 5", has: "replicas: 5"},
	{name: "one node", values: "replicas: 1\nfoundingNodes: 1", has: "name: MANYKV_BOOTSTRAP_EXPECT\n              value: \"1\""},
	{name: "paused", values: "replicas: 0", has: "replicas: 0"},
	{name: "image", values: "image: {repository: registry.example/manykv, tag: v1.2.3}\nimagePullSecrets: [{name: registry}]", has: `"registry.example/manykv:v1.2.3"`},
	{name: "name", values: "fullnameOverride: store", has: "--cluster=store", hasNot: "kv-manykv"},
	{name: "certificates of cert-manager", values: "tls: {mode: certManager, certManager: {gossipKeySecret: gossip}}",
		has: "csi.cert-manager.io/uri-sans: manykv://kv-manykv/node/${POD_NAME}", hasNot: "kind: Job"},
	{name: "an issuer", values: "tls: {mode: certManager, certManager: {gossipKeySecret: gossip, issuer: {name: ca, kind: ClusterIssuer}}}",
		has: "csi.cert-manager.io/issuer-name: ca", hasNot: "selfSigned"},
	{name: "certificates of one's own", values: "tls: {mode: existingSecret, existingSecret: {nodes: mine}}", has: "secretName: mine", hasNot: "kind: Job"},
	{name: "and a client's", values: "tls: {mode: existingSecret, existingSecret: {client: app}}", has: "name: app"},
	{name: "settings", values: "settings: {journal_bytes: 1073741824, pprof: true, slow_call: 250ms}\nextraArgs: [--log-level=debug]\nextraEnv: [{name: OTEL_TRACES_SAMPLER, value: always_off}]",
		has: "name: MANYKV_JOURNAL_BYTES\n              value: \"1073741824\""},
	{name: "slow nodes keep their work", values: "settings: {avoid_slow_nodes: false, heal_after: 1h30m}",
		has: "name: MANYKV_AVOID_SLOW_NODES\n              value: \"false\""},
	{name: "sizes with units", values: "settings: {event_bytes: 256MiB, disk_reserve_bytes: 1.5 GB, carrier: tcp, heal_after: 2d}", has: `value: "1.5 GB"`},
	{name: "a list", values: "settings: {redis_databases: [1=sessions, 2=jobs]}", has: `value: "1=sessions,2=jobs"`},
	{name: "no slow calls", values: "settings: {slow_call: off}", has: `value: "off"`},
	{name: "no healing", values: "settings: {heal_after: off}", has: "name: MANYKV_HEAL_AFTER\n              value: \"off\""},
	{name: "an environment of one's own", values: "extraEnv: [{name: GOMEMLIMIT, value: 800MiB}, {name: MANYKV_ZONE, valueFrom: {configMapKeyRef: {name: place, key: zone}}}]",
		has: "value: 800MiB", hasNot: "MEMORY_MIB"},
	{name: "nodes follow their container's limit", values: "resources: {limits: {memory: 4Gi}}", hasNot: "GOMEMLIMIT"},
	{name: "no limits", values: "resources: {limits: null}\nsettings: {memory: 2GiB}", has: "name: MANYKV_MEMORY\n              value: \"2GiB\""},
	{name: "volumes", values: "persistence: {size: 1Ti, storageClass: fast, annotations: {a: b}}", has: "storageClassName: fast"},
	{name: "a zone", values: "zone: eu-1a\nautoReplace: true", has: "MANYKV_AUTO_REPLACE", hasNot: "topology.kubernetes.io/zone']"},
	{name: "places", values: `nodeSelector: {disk: ssd}
tolerations: [{key: stores, operator: Exists}]
priorityClassName: high
podLabels: {team: a}
podAnnotations: {b: c}
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {team: a}}}]}}
topologySpreadConstraints: [{topologyKey: rack, maxSkew: 1, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {team: a}}}]`,
		has: "topologyKey: rack", hasNot: "topologyKey: topology"},
	{name: "updates", values: "updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 2}}\npodDisruptionBudget: {enabled: false}",
		has: "partition: 2", hasNot: "kind: PodDisruptionBudget"},
	{name: "a deleted pod gets the new template", has: "rollingUpdate:\n      partition: 0"},
	{name: "updates by hand", values: "updateStrategy: {type: OnDelete}", has: "type: OnDelete", hasNot: "rollingUpdate"},
	{name: "a larger disruption budget", values: "podDisruptionBudget: {maxUnavailable: 2}", has: "maxUnavailable: 2"},
	{name: "a claim template as the API server returns it", has: "\n      kind: PersistentVolumeClaim\n"},
	{name: "clients stay in their zone", values: "service: {trafficDistribution: PreferSameZone}", has: "trafficDistribution: PreferSameZone"},
	{name: "from outside", values: "service: {type: NodePort, nodePort: 30740, annotations: {a: b}}", has: "nodePort: 30740"},
	{name: "network policy", values: "networkPolicy: {enabled: true}", has: "kind: NetworkPolicy", hasNot: "from:"},
	{name: "network policy for some", values: "networkPolicy: {enabled: true, clients: [{podSelector: {matchLabels: {app: shop}}}], monitoring: [{namespaceSelector: {}}]}",
		has: "app: shop"},
	{name: "monitoring", values: "serviceMonitor: {enabled: true, labels: {release: prometheus}}\nprometheusRule: {enabled: true}\ndashboard: {enabled: true}",
		has: "grafana_dashboard"},
	{name: "an alert about quotas", values: "prometheusRule: {enabled: true}", has: "} > 0)) >= 0.85"},
	{name: "the HTTP API", values: "api: {enabled: true, hosts: [kv.example.com]}\nnetworkPolicy: {enabled: true}",
		has: `value: "localhost,kv-manykv,kv-manykv.$(POD_NAMESPACE),kv-manykv.$(POD_NAMESPACE).svc,kv-manykv.$(POD_NAMESPACE).svc.cluster.local,kv.example.com"`, hasNot: "--host="},
	{name: "the HTTP API with TLS", values: "api: {enabled: true, tls: true}", has: "- --host=kv-manykv.$(POD_NAMESPACE).svc\n"},
	{name: "the HTTP API with certificates of cert-manager", values: "api: {enabled: true, tls: true}\ntls: {mode: certManager, certManager: {gossipKeySecret: gossip}}",
		has: "csi.cert-manager.io/dns-names: localhost,kv-manykv,kv-manykv.${POD_NAMESPACE}"},
	{name: "clients of Redis", values: "redis: {enabled: true, tls: true}\nnetworkPolicy: {enabled: true}\nsettings: {redis_databases: \"0=redis,1=sessions\"}",
		has: "targetPort: redis"},
	{name: "Sentinel clients", values: "redis: {enabled: true}", has: "value: kv-manykv.$(POD_NAMESPACE).svc:6379"},
	{name: "Sentinel clients outside", values: "redis: {enabled: true}\nsettings: {redis_advertise: \"kv.example.com:6379\"}", has: "kv.example.com:6379"},
	{name: "backups to S3", values: "backup: {enabled: true, target: s3://b/kv/, secret: s3, extraArgs: [--verify], extraEnv: [{name: AWS_REGION, value: eu-1}]}",
		has: "- \"s3://b/kv/\"\n                - --config=/client/client.toml\n                - --keep=7\n                - --verify", hasNot: "claimName"},
	{name: "backups to a volume", values: "backup: {enabled: true, target: /backups/, keep: 0, persistentVolumeClaim: backups, clientSecret: admin}\ntls: {mode: certManager, certManager: {gossipKeySecret: gossip}}",
		has: "claimName: backups", hasNot: "--keep"},
	{name: "backups by a role", values: "backup: {enabled: true, target: s3://b/kv/, serviceAccount: backup, extraEnv: [{name: GOMEMLIMIT, value: 1GiB}]}",
		has: "serviceAccountName: backup\n"},
	{name: "no follower, no alerts about it", values: "backup: {enabled: true, target: s3://b/}\nprometheusRule: {enabled: true}", has: "kind: CronJob", hasNot: "follower"},
	{name: "a follower alone", values: "backup: {target: /backups/, persistentVolumeClaim: backups, follow: {enabled: true, keepFor: ''}}",
		has: "strategy: { type: Recreate }", hasNot: "--keep"},
	{name: "alerts about a follower", values: "backup: {target: s3://b/, follow: {enabled: true}}\nserviceMonitor: {enabled: true}\nprometheusRule: {enabled: true}",
		has: `absent(manykv_backup_age_seconds{job="kv-manykv-follower", namespace="stores"})`},
	{name: "a follower's network policy", values: "backup: {target: s3://b/, follow: {enabled: true}}\nnetworkPolicy: {enabled: true, monitoring: [{podSelector: {matchLabels: {app: prometheus}}}]}",
		has: "component: follower\n  policyTypes: [Ingress]\n  ingress:\n    - ports:\n        - port: http\n          protocol: TCP\n      from:"},
	{name: "commands with a private key", values: "commands: {enabled: true, identitySecret: key}", has: "secretName: key,"},
	{name: "a pod for commands", values: "commands: {enabled: true}", has: "name: GOMEMLIMIT", hasNot: "claimName"},
	{name: "commands with files and secrets", values: "commands: {enabled: true, persistentVolumeClaim: files, clientSecret: admin, secret: s3, serviceAccount: ops, extraEnv: [{name: GOMEMLIMIT, value: 1GiB}]}",
		has: "claimName: files", hasNot: "MEMORY_MIB"},
	{name: "a way back", values: "settings: {cluster_version: 19}", has: "name: MANYKV_CLUSTER_VERSION\n              value: \"19\""},
	{name: "a part of another chart", values: "enabled: true\nglobal: {region: eu}", has: "kind: StatefulSet"},
}

func TestValues(t *testing.T) {
	for _, g := range given {
		t.Run(g.name, func(t *testing.T) {
			rendered, err := render("kv", "stores", g.values)
			if err != nil {
				t.Fatal(err)
			}
			stream := manifests(rendered)
			conforms(t, stream)
			for _, pod := range podsOf(t, stream) {
				named := make(map[string]bool)
				for _, e := range pod.Containers[0].Env {
					if named[e.Name] {
						t.Errorf("%s has two values: Helm 4 refuses that, Helm 3 may lose both in an upgrade", e.Name)
					}
					named[e.Name] = true
				}
			}
			if !strings.Contains(stream, g.has) {
				t.Errorf("%q is missing", g.has)
			}
			if g.hasNot != "" && strings.Contains(stream, g.hasNot) {
				t.Errorf("%q is there", g.hasNot)
			}
			for helm, render := range renderers {
				rendered, err := render("kv", "stores", g.values)
				if err != nil {
					t.Fatalf("Helm %s: %v", helm, err)
				}
				if manifests(rendered) != stream {
					t.Errorf("Helm %s makes something else of it", helm)
				}
			}
		})
	}
}

func TestRefusedValues(t *testing.T) {
	for _, g := range []struct{ values, why string }{
		{"replica: 5", "replica"},
		{"replicas: three", "replicas"},
		{"replicas: 65", "replicas"},
		{"replicas: null", "replicas"}, // Kubernetes takes it for 1
		{"replicas: 5\ntls: {generated: {nodes: 4}}", "raise tls.generated.nodes"},
		{"image: {tag: 1.0}", "tag"}, // would be 1
		{"image: {name: manykv}", "name"},
		{"tls: {mode: certmanager}", "mode"},
		{"tls: {mode: certManager}", "tls.certManager.gossipKeySecret"},
		{"settings: {journal_byte: 1073741824}", "journal_byte"},
		{"settings: {data_dir: /tmp}", "data_dir"},
		{"settings: {bootstrap_expect: 5}", "use the chart's value foundingNodes"},
		{"settings: {event_bytes: lots}", "event_bytes"},
		{"settings: {heal_after: soon}", "heal_after"},
		{"settings: {carrier: udp}", "quic"},
		{"settings: {redis_read: stale}", "lease"},
		{"resources: {limit: {memory: 1Gi}}", "limit"},
		{"resources: {limits: {memory: 1GB}}", "memory"},
		{"persistence: {size: 10 GiB}", "size"},
		{"extraEnv: {A: b}", "extraEnv"},
		{"service: {type: Loadbalancer}", "type"},
		{"privateCA: {configMap: a, secret: b}", "set only one"},
		{"privateCA: corporate", "privateCA"},
		{"shareMachines: 'false'", "shareMachines"},
		{"fullnameOverride: My_Store", "fullnameOverride"},
		{"backup: {enabled: true}", "backup.target is missing"},
		{"backup: {enabled: true, target: /backups/}", "backup.persistentVolumeClaim is missing"},
		{"backup: {enabled: true, target: s3://b/one}", "target"},
		{"backup: {enabled: true, target: s3://b/, keep: -1}", "keep"},
		{"backup: {follow: {enabled: true}}", "backup.target is missing"},
		{"backup: {target: /backups/, follow: {enabled: true}}", "backup.persistentVolumeClaim is missing"},
		{"backup: {follow: {keepFor: 7 days}}", "keepFor"},
		{"backup: {follow: {keepFor: 7}}", "keepFor"},
		{"backup: {follow: {keepFor: '7'}}", "keepFor"},
		{"backup: {encryptTo: [AGE-SECRET-KEY-1ABC]}", "encryptTo"},
		{"api: {enabled: true, hosts: ['https://kv.example.com']}", "hosts"},
		{"networkPolicy: {enabled: true, clients: [{matchLabels: {a: b}}]}", "matchLabels"},
	} {
		for helm, render := range renderers {
			if _, err := render("kv", "stores", g.values); err == nil || !strings.Contains(err.Error(), g.why) {
				t.Errorf("Helm %s, %s: got error %v, want one that names %s", helm, g.values, err, g.why)
			}
		}
	}
}

// TestFollowerSharesTheValuesOfTheCronJob: the two pods differ only in their arguments, their restarts and the port for metrics.
func TestFollowerSharesTheValuesOfTheCronJob(t *testing.T) {
	rendered, err := render("kv", "stores", `backup: {enabled: true, extraArgs: [--verify], follow: {enabled: true, extraArgs: [--rate=100MiB]},
  target: /backups/, encryptTo: [age1a, age1b], persistentVolumeClaim: backups, secret: s3, serviceAccount: backup, clientSecret: admin}`)
	if err != nil {
		t.Fatal(err)
	}
	job := podsOf(t, rendered["manykv/templates/backup-cronjob.yaml"])[0]
	follower := podsOf(t, rendered["manykv/templates/backup-follower.yaml"])[0]
	const shared = "backup /backups/ --config=/client/client.toml --encrypt-to=age1a --encrypt-to=age1b "
	if got, want := strings.Join(job.Containers[0].Args, " "), shared+"--keep=7 --verify"; got != want {
		t.Errorf("the CronJob runs %q, want %q", got, want)
	}
	c := &follower.Containers[0]
	if got, want := strings.Join(c.Args, " "), shared+"--follow --http=:9400 --keep-for=7d --rate=100MiB"; got != want {
		t.Errorf("the follower runs %q, want %q", got, want)
	}
	if len(c.Ports) != 1 || c.Ports[0].Name != "http" || c.Ports[0].ContainerPort != 9400 {
		t.Errorf("the follower has the ports %v, want http at 9400", c.Ports)
	}
	c.Args, c.Ports, follower.RestartPolicy = job.Containers[0].Args, nil, job.RestartPolicy
	c.ResizePolicy = nil
	if !reflect.DeepEqual(follower, job) {
		t.Errorf("the follower's pod is\n%v\nwant that of the CronJob:\n%v", follower, job)
	}
}

func TestLint(t *testing.T) {
	for _, m := range lint.All(chartDir, values{}, "stores", true).Messages {
		if m.Severity > support.InfoSev {
			t.Error(m)
		}
	}
}

// TestScalingRestartsNobody: a pod's description says nothing of how many there are.
func TestScalingRestartsNobody(t *testing.T) {
	pods := func(given string) string {
		rendered, err := render("kv", "stores", given)
		if err != nil {
			t.Fatal(err)
		}
		var set struct{ Spec struct{ Template any } }
		if err := yaml.Unmarshal([]byte(rendered["manykv/templates/statefulset.yaml"]), &set); err != nil {
			t.Fatal(err)
		}
		b, err := yaml.Marshal(set.Spec.Template)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	if three := pods(""); len(three) < 1000 || three != pods("replicas: 5") {
		t.Error("pods of a cluster of five are described otherwise than those of three")
	}
}

// TestManifests keeps the plain manifests in step with the chart, and checks the examples beside them.
func TestManifests(t *testing.T) {
	const dir = "../../kubernetes/"
	rendered, err := render("manykv", "default", "")
	if err != nil {
		t.Fatal(err)
	}
	for name := range rendered {
		if strings.Contains(name, "/tests/") {
			delete(rendered, name) // nothing but `helm test` would end it
		}
	}
	want := "# Made from deploy/helm/manykv by `make manifests`: see docs/kubernetes.md.\n" + manifests(rendered)
	if got, err := os.ReadFile(dir + "manykv.yaml"); err != nil || string(got) != want {
		differs(t, dir+"manykv.yaml", want)
	}
	examples, err := os.ReadDir(dir + "examples")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range examples {
		b, err := os.ReadFile(dir + "examples/" + e.Name())
		if err != nil {
			t.Fatal(err)
		}
		conforms(t, string(b))
	}
	b, err := os.ReadFile(manual)
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range strings.Split(string(b), "```yaml\n")[1:] {
		example, _, _ := strings.Cut(block, "```")
		conforms(t, example)
	}
}
