//go:build helm4

package check

import (
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	"sigs.k8s.io/yaml"
)

func init() { renderers["4"] = render4 }

func render4(release, namespace, given string) (map[string]string, error) {
	c, err := loader.Load(chartDir)
	if err != nil {
		return nil, err
	}
	var v values
	if err := yaml.UnmarshalStrict([]byte(given), &v); err != nil {
		return nil, err
	}
	cluster := common.DefaultCapabilities.Copy()
	cluster.KubeVersion = common.KubeVersion{Version: kubeVersion}
	all, err := util.ToRenderValues(c, v, common.ReleaseOptions{Name: release, Namespace: namespace, IsInstall: true, Revision: 1}, cluster)
	if err != nil {
		return nil, err
	}
	return engine.Render(c, all)
}
