# The manual as a site: make site. The pages are plain Markdown, and read the same in the repository.
site_name: Fairlead
site_description: A load balancer for bare-metal Kubernetes
repo_url: https://github.com/fairlead/fairlead
edit_uri: edit/main/docs/
site_dir: bin/site
theme:
  name: material
  font: false  # no fonts from other hosts
  features: [navigation.tabs, navigation.sections, navigation.top, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: teal}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: teal}
extra_css: [site/style.css]
hooks: [docs/site/hooks.py]
plugins:
  - search: {separator: '[\s\-,:!=\[\]()"/`{}]+|\.(?!\d)'}
markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}  # GitHub's anchors
nav:
  - Home: README.md
  - Clusters:
      - Start:
          - Tutorial: start/tutorial.md
          - Recipes: start/recipes.md
          - Ingress and Gateway API: start/ingress.md
          - start/requirements.md
          - start/install.md
          - start/platforms.md
          - start/calico.md
          - start/cilium.md
          - start/networks.md
          - FAQ: start/faq.md
      - Concepts:
          - concepts/overview.md
          - concepts/layer2.md
          - concepts/bgp.md
          - concepts/forwarding.md
          - concepts/failover.md
          - concepts/dead-nodes.md
          - concepts/outlier-detection.md
      - Tasks for addresses:  # the lab follows all tasks in the order of this file, in one cluster
          - tasks/pools.md
          - tasks/addresses.md
          - tasks/bgp.md
          - tasks/routers.md
          - tasks/gateway.md
          - tasks/configmaps.md
      - Tasks for traffic:
          - tasks/source-ip.md
          - tasks/backends.md
          - tasks/dsr.md
          - tasks/health-checks.md
          - tasks/source-ranges.md
          - tasks/service-proxy.md
          - tasks/internal-traffic.md
          - tasks/proxy-protocol.md
          - tasks/port-ranges.md
          - tasks/egress.md
      - Operate:
          - operate/production.md
          - operate/monitoring.md
          - operate/maintenance.md
          - operate/planned-moves.md
          - operate/upgrade.md
          - operate/large-clusters.md
          - operate/firewalls.md
          - operate/isolated.md
          - operate/tenants.md
          - operate/security.md
          - operate/migrate.md
      - Troubleshoot:
          - troubleshooting.md
          - operate/runbooks.md
          - operate/bgp-sessions.md
          - operate/tunnels.md
  - fairlead-lb:
      - Overview: fairlead-lb.md
      - start/packages.md
      - tasks/standalone.md
      - tasks/keepalived.md
      - tasks/control-plane.md
      - operate/lb-faults.md
      - reference/lb-yaml.md
      - reference/keepalived.md
  - Reference:
      - Configuration:
          - reference/resources.md
          - reference/annotations.md
          - reference/chart.md
          - reference/helm.md
          - reference/combinations.md
      - Commands and output:
          - reference/commands.md
          - reference/test.md
          - What convert carries over: reference/convert.md
          - reference/conditions.md
          - reference/metrics.md
      - On a node:
          - reference/node.md
          - reference/sysctls.md
      - Limits and measurements:
          - reference/limits.md
          - reference/failover-limits.md
          - performance.md
      - reference/glossary.md
  - Develop:
      - design.md
      - develop/decisions.md
      - develop/datapath.md
      - develop/election.md
      - develop/moves.md
      - develop/benchmarks.md
