"""Stands in for the Prometheus Operator, and judges the outcome: kube_prometheus.py configure STACK DIRECTORY | check"""

import json
import os
import re
import sys
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from documents import Json, read

REPOSITORY = Path(__file__).parents[3]
JOBS = {"kube-apiserver": "apiserver", "kube-scheduler": "", "kube-controller-manager": "", "kubelet": "kubelet"}
# A selector of a scraped series. Those named kube_ and node_ come from kube-state-metrics and the node exporter.
SELECTOR = re.compile(r'(?<![\w:"])((?:apiserver|aggregator|container|kubelet|kubernetes|rest_client|scheduler)_\w+|up)(?![\w:])(\{[^}]*\})?')


def relabelings(rules: list[Json]) -> list[Json]:
    return [{re.sub("([A-Z])", r"_\1", key).lower(): value for key, value in rule.items()} for rule in rules]


def scrape_configs(monitor: Json) -> Iterator[Json]:
    """Unlike the monitors, these verify every certificate. Nodes are discovered directly, not through the operator's Service."""
    name, spec = monitor["metadata"]["name"], monitor["spec"]
    for index, endpoint in enumerate(spec["endpoints"]):
        first: list[Json] = [{"target_label": "job", "replacement": JOBS[name]}]
        discovery: Json = {"role": "node", "kubeconfig_file": os.environ["KUBECONFIG"]}
        if name != "kubelet":
            discovery |= {"role": "endpoints", "namespaces": {"names": spec["namespaceSelector"]["matchNames"]}}
            wanted = {f"service_label_{key}": value for key, value in spec["selector"]["matchLabels"].items()}
            wanted["endpoint_port_name"] = endpoint["port"]
            first += [{"action": "keep", "source_labels": [f"__meta_kubernetes_{key}"], "regex": value} for key, value in wanted.items()]
        yield {
            "job_name": f"{name}/{index}",
            "scheme": endpoint["scheme"],
            "metrics_path": endpoint.get("path", "/metrics"),
            "honor_labels": endpoint.get("honorLabels", False),
            "bearer_token_file": "token",
            "tls_config": {"ca_file": "ca.crt", "server_name": endpoint["tlsConfig"].get("serverName", "")},
            "kubernetes_sd_configs": [discovery],
            "relabel_configs": first + relabelings(endpoint.get("relabelings", [])),
            "metric_relabel_configs": relabelings(endpoint.get("metricRelabelings", [])),
        }


def configure(stack: Path, directory: Path) -> None:
    applied = read(stack) + read(REPOSITORY / "examples/kube-prometheus/service-monitors.yaml")
    objects = {(one["kind"], one["metadata"]["name"]): one for one in applied}
    groups = objects["PrometheusRule", "kubernetes-monitoring-rules"]["spec"]["groups"]
    (directory / "rules.json").write_text(json.dumps({"groups": [group | {"interval": "5s"} for group in groups]}))
    jobs = [job for name in JOBS for job in scrape_configs(objects["ServiceMonitor", name])]
    (directory / "prometheus.json").write_text(json.dumps({"global": {"scrape_interval": "5s"}, "rule_files": ["rules.json"], "scrape_configs": jobs}))


def ask(path: str, **query: str) -> Any:
    with urllib.request.urlopen(f"http://127.0.0.1:9090/api/v1/{path}?{urllib.parse.urlencode(query)}") as answer:
        return json.load(answer)["data"]


def check() -> None:
    faults = {f"{target['scrapeUrl']}: {target['lastError']}" for target in ask("targets")["activeTargets"] if target["health"] != "up"}
    rules = [rule for group in ask("rules")["groups"] for rule in group["rules"]]
    documented = re.findall(r"^\| `(\w+)` \| `(\w+)` \|", (REPOSITORY / "docs/operate/monitoring.md").read_text(), re.MULTILINE)
    concerned, lacking = 0, set()
    for rule in rules:
        if rule["health"] != "ok" or (rule.get("labels", {}).get("severity") == "critical" and rule["state"] != "inactive"):
            faults.add(f"{rule['name']} is {rule.get('state')}, {rule['health']} {rule.get('lastError', '')}")
        selectors = set(SELECTOR.findall(rule["query"]))
        concerned += bool(selectors)
        for name, labels in selectors:
            # As in Kubernetes, a status code has no series until it has been answered.
            selector = name + re.sub(r'code=~"[345]\.\."', 'code!=""', labels)
            if not ask("query", query=f"count({selector})")["result"]:
                lacking.add(rule["name"])
                if (rule["name"], name) not in documented:
                    faults.add(f"no series for {selector}")
    if faults or not concerned:
        sys.exit("\n".join(sorted(faults)) or "no rule was loaded")
    print(f"{len(rules)} rules; {concerned} read Reckon's series; these lack one: {', '.join(sorted(lacking))}")


if __name__ == "__main__":
    if sys.argv[1] == "configure":
        configure(Path(sys.argv[2]), Path(sys.argv[3]))
    else:
        check()
