title: A parcel that is late is delivered all the same
description: Written for the Chaos Toolkit, with what its files use less often.
configuration:
  office: {type: env, key: OFFICE_URL}
  insured: {type: env, key: INSURED, env_var_type: bool}
  patience: {type: env, key: PATIENCE, default: "0.01", env_var_type: number}
  depot:
    type: probe
    name: which depot it is
    provider: {type: http, url: "${office}/depot"}
  parcel:
    type: probe
    name: which parcel it is
    provider: {type: process, path: echo, arguments: "${depot}-7"}
steady-state-hypothesis:
  title: The office is open
  probes:
    - type: probe
      name: its door is open
      tolerance: {type: regex, target: body, pattern: '"open": true'}
      provider: {type: http, url: "${office}/door", max_retries: 3}
method:
  - ref: where the parcel is
  - type: action
    name: the parcel is sent
    configuration: office
    dry: false
    pauses: {before: 0, after: "${patience}"}
    provider:
      type: http
      url: ${office}/send
      method: POST
      headers: {Content-Type: application/json}
      arguments: [{parcel: "${parcel}", insured: "${insured}"}]
  - type: probe
    name: where the parcel is
    provider: {type: http, url: "${office}/where", arguments: {parcel: ["${parcel}", other], on: null}}
rollbacks:
  - ref: where the parcel is
