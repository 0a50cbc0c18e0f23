# Scrape configuration for one cluster. The targets are the --admin addresses of its nodes.
# Give each additional cluster its own job, such as dialkv-eu.
scrape_configs:
  - job_name: dialkv
    scrape_interval: 15s
    static_configs:
      - targets: ["127.0.0.1:7402", "127.0.0.1:7412", "127.0.0.1:7422"]
    # For nodes with certificates, at addresses that other machines can reach. The files are those of
    # kvctl cert client prometheus --ca ./ca --out /etc/prometheus/dialkv
    # scheme: https
    # tls_config:
    #   ca_file: /etc/prometheus/dialkv/ca.crt
    #   cert_file: /etc/prometheus/dialkv/tls.crt
    #   key_file: /etc/prometheus/dialkv/tls.key

rule_files:
  - alerts.yml
