// Generated from api/base/protocol/openapi.json by 'npm run types'. Do not edit.

import type { KubeObject } from "./kubernetes";

/**
 * One access, or the repeats of one. It is also the stored form, so a new field needs a default.
 */
export interface AccessRecord {
  /**
   * What was done.
   */
  verb: AccessVerb;
  /**
   * The route, container or credential, for people.
   */
  detail: string;
  /**
   * The number of accesses. For a gap, the number of lost ones, or 0 if that is unknown.
   */
  count: number;
  /**
   * The time of the first, in RFC 3339.
   */
  first: string;
  /**
   * The time of the last.
   */
  last: string;
  /**
   * The server that recorded it.
   */
  server: string;
  /**
   * Present for a refusal, from format level 10.
   */
  refusal?: Refusal | null;
}

/**
 * A kind of access. A `gap` stands for records that were lost.
 */
export type AccessVerb = "read" | "exec" | "attach" | "portforward" | "issue" | "denied" | "gap";

/**
 * The author of an event.
 */
export interface Actor {
  /**
   * Determines which of the other fields are present.
   */
  kind: ActorKind;
  /**
   * The name of the user, controller, node or server.
   */
  name: string;
  /**
   * A user's groups.
   */
  groups?: string[] | null;
  /**
   * A user's User-Agent.
   */
  client?: string | null;
  /**
   * The `host:port` that a user's request came from.
   */
  address?: string | null;
  /**
   * The id of the certificate or token that authenticated a user's request, from format level 10.
   */
  credential?: string | null;
  /**
   * The user who acted as this user. Null without impersonation.
   */
  impersonator?: string | null;
  /**
   * The Raft term in which a reconciler decided.
   */
  term?: number | null;
  /**
   * The number of an agent's session.
   */
  epoch?: number | null;
  /**
   * In a mirror: how the author is known. The name is empty if only the client is, or nothing.
   */
  certainty?: AuthorCertainty | null;
}

/**
 * The kind of an event's author.
 */
export type ActorKind = "user" | "reconciler" | "agent" | "server";

/**
 * An AdmissionReview of `admission.k8s.io/v1`.
 */
export interface AdmissionReview {
  /**
   * `admission.k8s.io/v1`.
   */
  apiVersion?: string;
  /**
   * `AdmissionReview`.
   */
  kind?: string;
  /**
   * From kube-apiserver.
   */
  request?: unknown;
  /**
   * It always allows.
   */
  response?: unknown;
}

/**
 * An object of an apply.
 */
export interface AppliedObject {
  /**
   * Its document, as `FILE:LINE`.
   */
  source: string;
  /**
   * Empty for the core group.
   */
  group: string;
  /**
   * Such as `Deployment`.
   */
  kind: string;
  /**
   * Empty for a cluster-scoped object.
   */
  namespace: string;
  /**
   * The object's name.
   */
  name: string;
  /**
   * What the apply did to it.
   */
  result: ApplyEffect;
  /**
   * From validation and admission.
   */
  warnings: string[];
}

/**
 * What an apply did to an object.
 */
export type ApplyEffect = "created" | "configured" | "unchanged";

/**
 * The manifests to apply as one event.
 */
export interface ApplyRequest {
  /**
   * In any order.
   */
  files: Manifest[];
}

/**
 * A successful apply.
 */
export interface ApplyResult {
  /**
   * Its event. Null for a dry run, and if nothing changed.
   */
  revision: number | null;
  /**
   * Whether it was a dry run.
   */
  dryRun: boolean;
  /**
   * In the order of their admission.
   */
  objects: AppliedObject[];
}

/**
 * The state of the continuous backup.
 */
export interface ArchiveStatus {
  /**
   * Its location.
   */
  url: string;
  /**
   * The last archived revision, if it is known.
   */
  revision: number | null;
  /**
   * The age in seconds of the oldest event that is not archived.
   */
  lagS: number;
  /**
   * The files that this server has written since it started.
   */
  files: number;
  /**
   * Their size.
   */
  bytes: number;
  /**
   * This server's failed attempts since it started.
   */
  failures: number;
  /**
   * Why the last attempt failed.
   */
  error: string | null;
}

/**
 * What kube-apiserver sends to an audit webhook.
 */
export interface AuditBatch {
  /**
   * Events of `audit.k8s.io/v1`.
   */
  items: unknown[];
}

/**
 * The answer to a batch of audit events.
 */
export interface AuditReceipt {
  /**
   * The number of successful writes among them.
   */
  writes: number;
}

/**
 * How well a mirror knows the author of a change.
 */
export type AuthorCertainty = "exact" | "inferred" | "unknown";

/**
 * Counts of the records that name authors, since the mirror started.
 */
export interface AuthorRecords {
  /**
   * Those in a known form, including reads and refused requests.
   */
  read: number;
  /**
   * The changes that got their author from one.
   */
  matched: number;
  /**
   * Those in no known form.
   */
  unreadable: number;
  /**
   * The calls of a webhook that the mirror has refused, as for their size or for its load.
   */
  refused: number;
}

/**
 * The cluster's certificate authority.
 */
export interface Authority {
  /**
   * The CA bundle, in PEM.
   */
  certificate: string;
}

/**
 * The backup that a restore read.
 */
export interface Backup {
  /**
   * Its location, without credentials.
   */
  url: string;
  /**
   * The id of the cluster that wrote it.
   */
  cluster: string;
}

/**
 * The event that bound a pod.
 */
export interface Bind {
  /**
   * The event's last revision, which identifies it.
   */
  revision: number;
  /**
   * The revision of its first change that the caller may read.
   */
  first: number;
  /**
   * By the log's clock, in RFC 3339 with milliseconds.
   */
  time: string;
  /**
   * The Audit-Id of its request.
   */
  id: string;
  /**
   * Its author.
   */
  actor: Actor;
  /**
   * The operation, such as `Create`, `Scale` or `Bind`.
   */
  intent: string;
  /**
   * The operation with its details, for people.
   */
  intentText: string;
  /**
   * The events that led to it.
   */
  cause: Cause;
  /**
   * Its effect, for people.
   */
  happened: string;
  /**
   * Present if it is part of a restore.
   */
  restore?: RestoreLink | null;
  /**
   * In a mirror: the `resourceVersion` of the change in the source.
   */
  sourceVersion?: string | null;
  /**
   * When it happened, for an access, and in a mirror for a change that was recorded late.
   */
  sourceTime?: SourceTime | null;
  /**
   * The kubectl command that made the request.
   */
  command?: ClientCommand | null;
  /**
   * The scheduler's summary, if the caller may list nodes.
   */
  reason?: string | null;
}

/**
 * The role and the subjects of a binding.
 */
export interface BindingSummary {
  /**
   * Such as `ClusterRole/edit`.
   */
  role: string;
  /**
   * Such as `User/ann` and `ServiceAccount/shop/operator`.
   */
  subjects: string[];
}

/**
 * For each field of an object, the event that gave it its value.
 */
export interface Blame {
  /**
   * The object.
   */
  key: Key;
  /**
   * The revision at which it was read.
   */
  revision: number;
  /**
   * Whether every field has a revision.
   */
  complete: boolean;
  /**
   * The object's leaves.
   */
  fields: BlamedField[];
  /**
   * The events that the fields refer to, oldest first.
   */
  events: BlamedEvent[];
}

/**
 * An event that set a field.
 */
export interface BlamedEvent {
  /**
   * The event's last revision, which identifies it.
   */
  revision: number;
  /**
   * The revision of its first change that the caller may read.
   */
  first: number;
  /**
   * By the log's clock, in RFC 3339 with milliseconds.
   */
  time: string;
  /**
   * The Audit-Id of its request.
   */
  id: string;
  /**
   * Its author.
   */
  actor: Actor;
  /**
   * The operation, such as `Create`, `Scale` or `Bind`.
   */
  intent: string;
  /**
   * The operation with its details, for people.
   */
  intentText: string;
  /**
   * The events that led to it.
   */
  cause: Cause;
  /**
   * Its effect, for people.
   */
  happened: string;
  /**
   * Present if it is part of a restore.
   */
  restore?: RestoreLink | null;
  /**
   * In a mirror: the `resourceVersion` of the change in the source.
   */
  sourceVersion?: string | null;
  /**
   * When it happened, for an access, and in a mirror for a change that was recorded late.
   */
  sourceTime?: SourceTime | null;
  /**
   * The kubectl command that made the request.
   */
  command?: ClientCommand | null;
  /**
   * Present if Argo CD or Flux made the change. Servers before 0.6 omit it.
   */
  managed?: ManagedBy | null;
}

/**
 * A field and its origin.
 */
export interface BlamedField {
  /**
   * Such as `spec.replicas`.
   */
  path: string;
  /**
   * Its value.
   */
  value: unknown;
  /**
   * The event that set it. Null if that was pruned, or is too many versions back.
   */
  revision: number | null;
}

/**
 * The object at which a replay was to stop.
 */
export interface Breakpoint {
  /**
   * The object.
   */
  key: Key;
  /**
   * The round in which the replay stopped. Null if it did not.
   */
  round: number | null;
}

/**
 * A connection or a reference that an event has broken, and that a plan would have reported.
 */
export interface Broken {
  /**
   * The caller, or the object that has the reference.
   */
  key: Key;
  /**
   * For people.
   */
  text: string;
}

/**
 * One server's calls do not reach another.
 */
export interface BrokenLink {
  /**
   * The server that calls.
   */
  from: string;
  /**
   * The server that it does not reach.
   */
  to: string;
}

/**
 * A node that fits a pod.
 */
export interface Candidate {
  /**
   * Its name.
   */
  node: string;
  /**
   * The weighted sum of its scores.
   */
  total: number;
  /**
   * Its score from each plugin.
   */
  scores: {
    [k: string]: number;
  };
}

/**
 * The events that led to an event.
 */
export interface Cause {
  /**
   * The change that woke the controller or agent; 0 for none.
   */
  revision: number;
  /**
   * The round that decided the event; 0 for none.
   */
  round: number;
}

/**
 * `recorded`: a sandbox or the report of a node has confirmed the change as the cause.
 */
export type Certainty = "recorded" | "suspect";

/**
 * A user's key to sign.
 */
export interface CertificateRequest {
  /**
   * The user's name.
   */
  user: string;
  /**
   * The user's groups.
   */
  groups?: string[];
  /**
   * The certificate's lifetime, limited by the CA's.
   */
  ttlSeconds: number;
  /**
   * In PEM.
   */
  certificateRequest: string;
}

/**
 * What a certificate is for.
 */
export type CertificateRole = "ca" | "intermediate" | "server" | "node";

/**
 * A certificate, and when it expires.
 */
export interface CertificateStatus {
  /**
   * What it is for.
   */
  role: CertificateRole;
  /**
   * Its common name, or its whole subject if it has none.
   */
  name: string;
  /**
   * The same of its issuer.
   */
  issuer: string;
  /**
   * Its serial number, in hexadecimal.
   */
  serial: string;
  /**
   * The start of its validity, in RFC 3339.
   */
  validFrom: string;
  /**
   * The end of its validity, in RFC 3339.
   */
  expires: string;
}

/**
 * A chain of causes.
 */
export interface Chain {
  /**
   * Why the controllers do not act on the object, if they have a fault. Absent before 0.4.
   */
  controllers?: string | null;
  /**
   * Each event is followed by its cause.
   */
  chain: Link[];
  /**
   * Whether the last event has no cause.
   */
  complete: boolean;
  /**
   * The last event has a cause that the caller may not read.
   */
  forbidden?: boolean;
  /**
   * With `state=true`, and only in the outermost chain: the object's present state.
   */
  state?: ObjectState | null;
  /**
   * With `diagnose=true`, for a kind that has a health.
   */
  diagnosis?: Diagnosis | null;
  /**
   * The revision that the parameter `at` stands for.
   */
  at?: number | null;
}

/**
 * Events as the digest covers them.
 */
export interface ChainPage {
  /**
   * On the first page: the digest before the first event, in base64.
   */
  before: string;
  /**
   * The encoded events, in base64.
   */
  events: string[];
}

/**
 * An event's change of one object. A search also lists events that changed no object, which have no `key`.
 */
export interface Change {
  /**
   * The event's last revision, which identifies it.
   */
  revision: number;
  /**
   * The revision of its first change that the caller may read.
   */
  first: number;
  /**
   * By the log's clock, in RFC 3339 with milliseconds.
   */
  time: string;
  /**
   * The Audit-Id of its request.
   */
  id: string;
  /**
   * Its author.
   */
  actor: Actor;
  /**
   * The operation, such as `Create`, `Scale` or `Bind`.
   */
  intent: string;
  /**
   * The operation with its details, for people.
   */
  intentText: string;
  /**
   * The events that led to it.
   */
  cause: Cause;
  /**
   * Its effect, for people.
   */
  happened: string;
  /**
   * Present if it is part of a restore.
   */
  restore?: RestoreLink | null;
  /**
   * In a mirror: the `resourceVersion` of the change in the source.
   */
  sourceVersion?: string | null;
  /**
   * When it happened, for an access, and in a mirror for a change that was recorded late.
   */
  sourceTime?: SourceTime | null;
  /**
   * The kubectl command that made the request.
   */
  command?: ClientCommand | null;
  /**
   * The revision of this change within its event.
   */
  changeRevision: number;
  /**
   * In a search: `create`, `update`, `patch` or `delete`.
   */
  verb?: string | null;
  /**
   * The changed object.
   */
  key?: Key | null;
  /**
   * In a search: the object's API version. Null if its resource is unknown.
   */
  apiVersion?: string | null;
  /**
   * In a search: the object's kind. Null if its resource is unknown.
   */
  kind?: string | null;
  /**
   * In a search: the object's uid.
   */
  uid?: string | null;
  /**
   * What happened to the object.
   */
  change?: ChangeType | null;
  /**
   * In a search: a mirror or an import found the object when it began. Nobody changed it then.
   */
  baseline?: boolean;
  /**
   * In a search: the versions before and after the change have been pruned, so it has no diff and no object.
   */
  pruned?: boolean;
  /**
   * The fields that an update changed.
   */
  diff?: FieldChange[] | null;
  /**
   * In a search: the user's deletion that led to this one.
   */
  deletedBy?: Deletion | null;
  /**
   * With `objects=true`: the object after the change, or before its removal.
   */
  object?: KubeObject;
  /**
   * The changes that admission made to the request's object.
   */
  mutations?: Mutation[];
  /**
   * Present if the item is an access to the object. An empty name then stands for many objects.
   */
  access?: AccessRecord | null;
  /**
   * With `summarize=true`: the Helm operation that made the change.
   */
  operation?: HelmOperation | null;
  /**
   * Present if Argo CD or Flux made the change. Servers before 0.6 omit it.
   */
  managed?: ManagedBy | null;
  /**
   * In a search, for a RoleBinding or a ClusterRoleBinding: what it grants after the change, or granted before its removal.
   */
  binding?: BindingSummary | null;
}

/**
 * A page of a search. It may be empty and still be followed by others.
 */
export interface ChangePage {
  /**
   * The newest revision of the searched range.
   */
  revision: number;
  /**
   * The oldest retained revision; 0 if nothing was pruned.
   */
  horizon: number;
  /**
   * The `continue` parameter of the next page. Null on the last one.
   */
  continue: string | null;
  /**
   * The matches that are counted instead of listed.
   */
  folded: Folded;
  /**
   * In the requested order.
   */
  items: Change[];
  /**
   * What the answer could not see. Absent before 0.4.
   */
  unseen?: Unseen[];
  /**
   * On the first page: what all pages together search. Absent before 0.6.
   */
  coverage?: Coverage | null;
}

/**
 * What happened to an object. Only effects are `terminating`, and only differences `recreated`.
 */
export type ChangeType = "created" | "updated" | "deleted" | "terminating" | "recreated";

/**
 * An object that an effect changed.
 */
export interface ChangedObject {
  /**
   * The object.
   */
  key: Key;
  /**
   * The revision of the change within its event.
   */
  changeRevision: number;
  /**
   * What happened to the object.
   */
  change: ChangeType;
}

/**
 * A server's signed statement of the digest at a revision. Users keep these for years, so the fields are frozen.
 */
export interface Checkpoint {
  /**
   * The first line of the signed text.
   */
  format: string;
  /**
   * The cluster's id.
   */
  cluster: string;
  /**
   * The last revision that it covers.
   */
  revision: number;
  /**
   * The digest of history up to and including that revision, in hexadecimal.
   */
  digest: string;
  /**
   * When it was signed, in RFC 3339.
   */
  time: string;
  /**
   * The signature's algorithm, such as `ES256`.
   */
  algorithm: string;
  /**
   * In base64.
   */
  signature: string;
  /**
   * The server's certificate, then any intermediates, as DER in base64.
   */
  certificates: string[];
}

/**
 * One run of a client, as the client reports it.
 */
export interface ClientCommand {
  /**
   * The same for all of its events. An undo accepts it as `id`.
   */
  id: string;
  /**
   * Such as `kubectl apply`.
   */
  name: string;
}

/**
 * A step of the cluster's time.
 */
export interface ClockCorrection {
  /**
   * The cluster's time before the step, in RFC 3339.
   */
  from: string;
  /**
   * The cluster's time after it.
   */
  to: string;
  /**
   * Negative for a step back; 0 if the time is within a second of the wall clocks.
   */
  stepMs: number;
  /**
   * The event that records the step. Absent if nothing was changed.
   */
  revision?: number | null;
}

/**
 * Asks to set the cluster's time to the wall clocks of a majority of its servers.
 */
export interface ClockRequest {
  /**
   * Only reports the step.
   */
  dryRun?: boolean;
}

/**
 * How a replayed round or decision compares with the recorded one.
 */
export type Comparison = "equal" | "different" | "notComparable";

/**
 * What would happen to an object.
 */
export type Consequence =
  | "restarted"
  | "deleted"
  | "created"
  | "preempted"
  | "pending"
  | "unreachable"
  | "refused"
  | "blocked"
  | "noEndpoints"
  | "interrupted"
  | "volumeDeleted"
  | "warning"
  | "broken"
  | "unknown";

/**
 * A run of one of a pod's containers.
 */
export interface ContainerRun {
  /**
   * The container's name.
   */
  container: string;
  /**
   * The run before the current one.
   */
  previous: boolean;
}

/**
 * The part of a question that history is known to have recorded whole.
 */
export interface Coverage {
  /**
   * One line for people.
   */
  text: string;
  /**
   * One entry for each sort. A sort that is missing is not covered at any time.
   */
  searched: Searched[];
}

/**
 * A change that is, or may be, behind a symptom.
 */
export interface Culprit {
  /**
   * How sure that is.
   */
  certainty: Certainty;
  /**
   * What links the two, for people.
   */
  evidence: string;
  /**
   * The change, with the relevant fields first.
   */
  change: Link;
  /**
   * The command that inverts it, if that is the repair.
   */
  undo: string | null;
  /**
   * Why that may not be enough, for people.
   */
  caveats?: string[];
}

/**
 * The bound that ended a search for effects.
 */
export type Cut = "limit" | "search";

/**
 * What a controller decided about one object.
 */
export interface Decision {
  /**
   * The revision of its round.
   */
  round: number;
  /**
   * The controller's name.
   */
  controller: string;
  /**
   * The object.
   */
  key: Key;
  /**
   * How it compares with the record.
   */
  result: Comparison;
  /**
   * The time that it saw, in RFC 3339.
   */
  clock: string;
  /**
   * The change that woke the controller.
   */
  wokenBy: Trigger | null;
  /**
   * The version of the object that it read.
   */
  objectRevision: number | null;
  /**
   * That version.
   */
  object: unknown;
  /**
   * The events that it proposed.
   */
  drafts: Draft[];
  /**
   * What it waits for.
   */
  waiting: string | null;
  /**
   * When it wants to run again, in RFC 3339.
   */
  requeueAt: string | null;
}

/**
 * A join token or a token key that was deleted.
 */
export interface Deleted {
  /**
   * Its id.
   */
  id: string;
}

/**
 * A user's deletion of an object, its owner or its namespace.
 */
export interface Deletion {
  /**
   * The event's revision.
   */
  revision: number;
  /**
   * In RFC 3339.
   */
  time: string;
  /**
   * The user.
   */
  actor: Actor;
  /**
   * The object that the user deleted.
   */
  key: Key;
}

/**
 * The health of an object at a moment.
 */
export interface Diagnosis {
  /**
   * Absent before 0.5.
   */
  state: HealthState;
  /**
   * Null if it is healthy.
   */
  symptom: string | null;
  /**
   * The start of the symptom.
   */
  since: Point | null;
  /**
   * The search for the start ended at its bound or at the horizon.
   */
  sinceOrEarlier: boolean;
  /**
   * The pod that `reason` and `log` are about.
   */
  pod: Key | null;
  /**
   * The exit reason, refusal or other report.
   */
  reason: string | null;
  /**
   * The last lines of the container's run.
   */
  log: string[];
  /**
   * The run that `log` is from. Absent before 0.5.
   */
  run?: ContainerRun | null;
  /**
   * Why the log could not be read.
   */
  noLog: string | null;
  /**
   * The likeliest first.
   */
  causes: Culprit[];
  /**
   * The caller may not read everything that the object depends on, or some of its history was not searched.
   */
  partial: boolean;
  /**
   * For a healthy object.
   */
  lastOutage: HealthSpan | null;
  /**
   * From the object to the dependency that failed first, if that is another.
   */
  path?: PathStep[];
  /**
   * The other failing dependencies, each from the object at which it branches off. Absent before 0.5.
   */
  branches?: PathStep[][];
  /**
   * What to do about it, if anything is known. Absent before 0.5.
   */
  repair?: Repair | null;
  /**
   * What to do in git, if a manager made the first of `causes`. Absent before 0.6.
   */
  git?: GitRepair | null;
  /**
   * Without a recorded cause: the other faults in the namespace, the worst first. Absent before 0.5.
   */
  otherFaults?: PathStep[];
  /**
   * Without a recorded cause: users' other changes in the namespace around the start of the symptom; newest first. Absent before 0.5.
   */
  nearby?: Link[];
  /**
   * Restarts, and changes with the effect of one, that may have brought an earlier change to light; newest first.
   */
  triggers?: Link[];
  /**
   * The changes since the symptom began; newest first.
   */
  later?: Link[];
  /**
   * Without a symptom: the last hour's changes of all that the object depends on; newest first.
   */
  recent?: Link[];
  /**
   * The revision from which history has the candidates, and the changes around them. Absent before 0.6.
   */
  changesSince?: number | null;
  /**
   * What the answer could not see. Absent before 0.4.
   */
  unseen?: Unseen[];
}

/**
 * A page of the objects that differ between two moments.
 */
export interface DiffPage {
  /**
   * The revision of the first moment.
   */
  from: number;
  /**
   * The revision of the second moment.
   */
  to: number;
  /**
   * In the order of their keys.
   */
  items: Difference[];
  /**
   * The `continue` parameter of the next page. Null on the last one.
   */
  continue: string | null;
  /**
   * What the answer could not see. Absent before 0.4.
   */
  unseen?: Unseen[];
}

/**
 * An object that differs between two moments.
 */
export interface Difference {
  /**
   * The object.
   */
  key: Key;
  /**
   * How it differs.
   */
  change: ChangeType;
  /**
   * The object at the first moment.
   */
  before: unknown;
  /**
   * The object at the second moment.
   */
  after: unknown;
}

/**
 * An event that a decision proposed.
 */
export interface Draft {
  /**
   * The operation.
   */
  intent: string;
  /**
   * The operation with its details, for people.
   */
  intentText: string;
  /**
   * The conditions under which it applies.
   */
  expectations: Expectation[];
  /**
   * Its changes.
   */
  writes: Write[];
}

/**
 * An event in a tree of effects.
 */
export interface Effect {
  /**
   * The event's last revision, which identifies it.
   */
  revision: number;
  /**
   * The revision of its first change that the caller may read.
   */
  first: number;
  /**
   * By the log's clock, in RFC 3339 with milliseconds.
   */
  time: string;
  /**
   * The Audit-Id of its request.
   */
  id: string;
  /**
   * Its author.
   */
  actor: Actor;
  /**
   * The operation, such as `Create`, `Scale` or `Bind`.
   */
  intent: string;
  /**
   * The operation with its details, for people.
   */
  intentText: string;
  /**
   * The events that led to it.
   */
  cause: Cause;
  /**
   * Its effect, for people.
   */
  happened: string;
  /**
   * Present if it is part of a restore.
   */
  restore?: RestoreLink | null;
  /**
   * In a mirror: the `resourceVersion` of the change in the source.
   */
  sourceVersion?: string | null;
  /**
   * When it happened, for an access, and in a mirror for a change that was recorded late.
   */
  sourceTime?: SourceTime | null;
  /**
   * The kubectl command that made the request.
   */
  command?: ClientCommand | null;
  /**
   * Its first changes.
   */
  changes: ChangedObject[];
  /**
   * The number of all its changes that the caller may read.
   */
  changeCount: number;
  /**
   * Its distance from the root.
   */
  depth: number;
  /**
   * The revision of its cause. Null for the root.
   */
  parent: number | null;
}

/**
 * The tree of events that an event caused.
 */
export interface Effects {
  /**
   * Depth first, starting with the event itself.
   */
  items: Effect[];
  /**
   * Null if all later history was searched.
   */
  cut: Cut | null;
  /**
   * The last revision that was searched.
   */
  searchedTo: number;
  /**
   * What the answer could not see. Absent before 0.4.
   */
  unseen?: Unseen[];
  /**
   * The cluster's revision.
   */
  revision: number;
}

/**
 * The state of the encryption on all members.
 */
export interface Encryption {
  /**
   * Whether Secrets are encrypted.
   */
  state: EncryptionState;
  /**
   * The holder of the wrapping key.
   */
  provider?: KeyProvider | null;
  /**
   * The id of the wrapping key.
   */
  key?: string | null;
  /**
   * The number of Secrets.
   */
  secrets: number;
  /**
   * The number of Secrets that are not encrypted.
   */
  unencryptedSecrets: number;
  /**
   * The number of Secrets whose past was shredded.
   */
  shreddedNames: number;
  /**
   * The number of the present generation of keys.
   */
  generation?: number | null;
  /**
   * Each member's report.
   */
  members: MemberKeys[];
  /**
   * The generations in this server's keyring, in hexadecimal.
   */
  generationIds?: string[] | null;
}

/**
 * Whether Secrets are encrypted.
 */
export type EncryptionState = "off" | "starting" | "on";

/**
 * Whether and how Secrets are encrypted.
 */
export interface EncryptionSummary {
  /**
   * Whether Secrets are encrypted.
   */
  state: EncryptionState;
  /**
   * The holder of the wrapping key.
   */
  provider?: KeyProvider | null;
  /**
   * The id of the wrapping key.
   */
  key?: string | null;
}

/**
 * Whether a member has erased the shredded keys.
 */
export interface Erasure {
  /**
   * The member's name.
   */
  name: string;
  /**
   * If not, it erases them when it catches up.
   */
  erased: boolean;
  /**
   * Why it has not.
   */
  error?: string | null;
}

/**
 * A range of the log.
 */
export interface EventPage {
  /**
   * Oldest first.
   */
  items: RecordedEvent[];
  /**
   * The cluster's revision.
   */
  revision: number;
}

/**
 * A condition of a proposed event.
 */
export interface Expectation {
  /**
   * The object.
   */
  key: Key;
  /**
   * The state that the object must be in, for people.
   */
  is: string;
}

/**
 * The faults that have one root.
 */
export interface FaultGroup {
  /**
   * The object that the diagnosis starts from.
   */
  key: Key;
  /**
   * The worst of its objects' states. Absent before 0.5.
   */
  state: HealthState;
  /**
   * Its path ends at the root.
   */
  diagnosis: Diagnosis;
  /**
   * The other objects whose paths end there.
   */
  affected: PathStep[];
}

/**
 * All that is unhealthy in a namespace or the cluster.
 */
export interface Faults {
  /**
   * The moment.
   */
  revision: number;
  /**
   * The number of objects whose health was read.
   */
  checked: number;
  /**
   * The number of those with a fault.
   */
  unhealthy: number;
  /**
   * One for each root. The worst come first, and then those that affect the most objects.
   */
  groups: FaultGroup[];
  /**
   * The roots beyond the bound of `groups`, in the same order. Absent before 0.5.
   */
  moreRoots?: PathStep[];
  /**
   * With `affectedBy`. Absent before 0.5.
   */
  watched?: Watched[] | null;
  /**
   * With `affectedBy` and `probes`: how long the probes of the changed workloads, and then of their dependants, take to report a failure.
   */
  probeSeconds?: number | null;
  /**
   * For a healthy namespace: the last hour's changes of all that its workloads depend on.
   */
  recent: Link[];
  /**
   * With `affectedBy`: the changed objects that are still rolling out, or that have a fault and had one before.
   */
  unfinished: Key[];
  /**
   * With `affectedBy`: the changed workloads and dependants that had ready pods before, and have none. Finished Jobs, and those that an
   * autoscaler has scaled to zero, are left out. Absent before 0.6.
   */
  withoutPods?: Key[];
  /**
   * With `affectedBy` alone: what that event has broken, and is still broken. Absent before 0.6.
   */
  broken?: Broken[];
  /**
   * With `affectedBy`: the changed objects that have no health of their own. Absent before 0.6.
   */
  unjudged?: Key[];
  /**
   * With `affectedBy`: `watched` tells waits and crashes, and `broken` was searched for. Absent before 0.6.
   */
  detailed?: boolean;
  /**
   * What the answer could not see. Absent before 0.4.
   */
  unseen?: Unseen[];
}

/**
 * A field that differs between two versions of an object.
 */
export interface FieldChange {
  /**
   * Such as `spec.containers[0].image`.
   */
  path: string;
  /**
   * The path with list items named by their keys, such as `spec.containers[name=web].image`. Absent if it is the same.
   */
  keyedPath?: string | null;
  /**
   * The old value; null if there was none.
   */
  from: unknown;
  /**
   * The new value; null if there is none.
   */
  to: unknown;
}

/**
 * The result of finishing an upgrade.
 */
export interface FinishedUpgrade {
  /**
   * The format level before the request.
   */
  previousLevel: number;
  /**
   * The format level now.
   */
  level: number;
  /**
   * The event that raised it. Absent if nothing was changed.
   */
  revision?: number | null;
}

/**
 * Counts of controllers' routine changes.
 */
export interface Folded {
  /**
   * Changes of a status.
   */
  statusUpdates: number;
  /**
   * All others.
   */
  other: number;
}

/**
 * A line of a search with `follow=true`.
 */
export type FollowLine = unknown;

/**
 * An object that exists, or that was deleted within retained history.
 */
export interface FoundObject {
  /**
   * The object.
   */
  key: Key;
  /**
   * Its last deletion. Null if it exists.
   */
  deleted: Point | null;
  /**
   * For a deleted object: the last revision at which it existed.
   */
  lastRevision: number | null;
}

/**
 * Objects of any kind whose names contain a text.
 */
export interface FoundObjects {
  /**
   * Those that exist, and then the deleted ones, the latest deletion first.
   */
  items: FoundObject[];
  /**
   * More objects may match than were listed.
   */
  truncated: boolean;
  /**
   * What the answer could not see.
   */
  unseen: Unseen[];
}

/**
 * The advice for a change that Argo CD or Flux took from its source.
 */
export interface GitRepair {
  /**
   * What to do in the source, for people.
   */
  step: string;
  /**
   * If the sync deleted something: the command that, after that step, returns data, addresses and generated Secrets.
   */
  afterwards?: string | null;
  /**
   * If an undo is not known to be taken back at once: what may take it back, for people.
   */
  warning?: string | null;
}

/**
 * A binding or a certificate that gives a user rights.
 */
export interface Grant {
  /**
   * Null for a certificate.
   */
  binding: Key | null;
  /**
   * The binding's role.
   */
  role: Key | null;
  /**
   * How it names the user, such as `Group "dev"`.
   */
  subject: string;
  /**
   * What it allows, for people.
   */
  rules: string[];
  /**
   * The event that added the subject. Null if it has been pruned, or came before a mirror or an import.
   */
  granted: LogEvent | null;
  /**
   * The last change of the role's rules, if it came later.
   */
  rulesChanged: LogEvent | null;
  /**
   * Present if it is a certificate that had been revoked, and so gave no rights.
   */
  revoked?: RevocationNote | null;
}

/**
 * How well an object works.
 */
export type Health = "healthy" | "degraded" | "down";

/**
 * The health of a workload or a node over time.
 */
export interface HealthBand {
  /**
   * The object.
   */
  key: Key;
  /**
   * Its Helm release or application label, or else its name.
   */
  application: string;
  /**
   * Oldest first. Where there is none, the object did not exist.
   */
  spans: HealthSpan[];
  /**
   * Users' changes of the object.
   */
  changes: LogEvent[];
  /**
   * Its earlier versions in the range were not read.
   */
  truncated: boolean;
}

/**
 * A page of health bands.
 */
export interface HealthPage {
  /**
   * By resource, namespace and name.
   */
  items: HealthBand[];
  /**
   * The `skip` parameter of the next page.
   */
  next: number | null;
  /**
   * The `continue` parameter of the next page, which is cheaper than `skip`. Absent before 0.4.
   */
  continue?: string | null;
  /**
   * What the answer could not see. Absent before 0.4.
   */
  unseen?: Unseen[];
}

/**
 * A period of equal health.
 */
export interface HealthSpan {
  /**
   * In a diagnosis, the worst of the period.
   */
  health: Health;
  /**
   * At the end of the period, by the object's status alone. Absent before 0.5.
   */
  state: HealthState;
  /**
   * At the end of the period.
   */
  symptom: string;
  /**
   * In a band: the workload was starting, growing or rolling out, and that neither failed nor was replaced, nor took ten minutes.
   */
  rollout?: boolean;
  /**
   * Its start.
   */
  from: Point;
  /**
   * The start of the next period. Null if it lasts.
   */
  to: Point | null;
}

/**
 * Whether an object does what its author asked for. `atRisk`: it works, and may stop. `unknown`: nothing reports on it.
 */
export type HealthState = "asAsked" | "inProgress" | "atRisk" | "failed" | "unknown";

/**
 * An install, upgrade, rollback or uninstall.
 */
export interface HelmOperation {
  /**
   * The release's namespace.
   */
  namespace: string;
  /**
   * Its name.
   */
  release: string;
  /**
   * The version that was written or uninstalled.
   */
  version: number;
  /**
   * `install`, `upgrade`, `rollback` or `uninstall`.
   */
  action: string;
}

/**
 * One object's changes.
 */
export interface HistoryPage {
  /**
   * Newest first.
   */
  items: Change[];
}

/**
 * Estimates of one server's history.
 */
export interface HistorySize {
  /**
   * Its size, without what is pruned and not yet freed.
   */
  bytes: number;
  /**
   * The size bound.
   */
  maxBytes: number | null;
  /**
   * The average over the last day.
   */
  growthBytesPerDay: number;
  /**
   * The age in seconds of the oldest retained event.
   */
  ageS: number;
  /**
   * How many seconds back it will reach at this growth. Null if nothing limits it.
   */
  reachS: number | null;
}

/**
 * A hold.
 */
export interface Hold {
  /**
   * Its name.
   */
  name: string;
  /**
   * History is kept from this revision on.
   */
  revision: number;
}

/**
 * All holds.
 */
export interface HoldList {
  /**
   * In the order of their names.
   */
  items: Hold[];
  /**
   * The oldest retained revision; 0 if nothing was pruned.
   */
  horizon: number;
}

/**
 * A hold to set or to move.
 */
export interface HoldRequest {
  /**
   * Up to 253 letters, digits, `-`, `.` or `_`.
   */
  name: string;
  /**
   * A revision, an RFC 3339 time, `oldest` for all retained history, or `now`. A request without it is refused.
   */
  at?: string | null;
}

/**
 * Who held a role or a right in a period.
 */
export interface Holders {
  /**
   * The revision at the period's start.
   */
  from: number;
  /**
   * The revision at its end.
   */
  to: number;
  /**
   * By subject, and then in the order of their grants.
   */
  items: Holding[];
  /**
   * What the answer leaves out.
   */
  unseen: Unseen[];
  /**
   * What was searched. Absent before 0.6.
   */
  coverage?: Coverage | null;
  /**
   * For people: the right names a resource or a subresource that is not known.
   */
  warnings?: string[];
}

/**
 * One subject's unbroken time with the role or the right, through one binding or certificate.
 */
export interface Holding {
  /**
   * `User`, `Group` or `ServiceAccount`.
   */
  subjectKind: string;
  /**
   * A service account's is `NAMESPACE/NAME`.
   */
  subjectName: string;
  /**
   * Null for a certificate.
   */
  binding: Key | null;
  /**
   * The binding's role.
   */
  role: Key | null;
  /**
   * The certificate that puts the user into a group that holds it, for people.
   */
  certificate: string | null;
  /**
   * The event that gave it. Null if that has been pruned, or came before a mirror or an import.
   */
  granted: LogEvent | null;
  /**
   * When it ended, in RFC 3339. Null if it lasted to the period's end.
   */
  ended: string | null;
  /**
   * The user or the controller that ended it. Null also if a certificate expired.
   */
  endedBy: string | null;
}

/**
 * A machine's request to join, or a joined server's request for a new certificate.
 */
export interface JoinRequest {
  /**
   * Without it, the key of the certificate request identifies the caller, or else the connection's certificate.
   */
  token?: string | null;
  /**
   * In PEM.
   */
  certificateRequest?: string | null;
  /**
   * With a reusable server token: the new server.
   */
  server?: JoiningServer | null;
  /**
   * With an agent token: the new node.
   */
  node?: JoiningNode | null;
}

/**
 * A node's credentials.
 */
export interface JoinedNode {
  /**
   * Its certificate, in PEM.
   */
  certificate: string;
  /**
   * The CA bundle, in PEM.
   */
  authority: string;
  /**
   * The servers to connect to.
   */
  servers: Voter[];
}

/**
 * A server's identity in the cluster.
 */
export interface JoinedServer {
  /**
   * Its member id.
   */
  id: number;
  /**
   * Its name.
   */
  name: string;
  /**
   * Its `host:port`.
   */
  address: string;
  /**
   * The cluster's name in Raft.
   */
  cluster: string;
  /**
   * Its certificate in PEM, if it sent a request.
   */
  certificate: string | null;
  /**
   * The CA bundle, in PEM.
   */
  authority: string | null;
  /**
   * With a reusable token: the CA's private key, in PEM.
   */
  authorityKey?: string | null;
  /**
   * With a token: the key file of the Secrets. Null if the answering server has none.
   */
  secretsKey?: string | null;
  /**
   * The answering server's cluster-wide flags.
   */
  flags?: string[] | null;
}

/**
 * A node that joins.
 */
export interface JoiningNode {
  /**
   * The name of its Node.
   */
  name: string;
}

/**
 * A server that joins with a reusable token.
 */
export interface JoiningServer {
  /**
   * Its name.
   */
  name: string;
  /**
   * The `host:port` at which the other servers reach it.
   */
  address: string;
}

/**
 * An object's place in the cluster.
 */
export interface Key {
  /**
   * The plural, after its group if it has one: `pods`, `apps/deployments`.
   */
  resource: string;
  /**
   * Empty for a cluster-scoped object.
   */
  namespace: string;
  /**
   * The object's name.
   */
  name: string;
}

/**
 * The holder of a wrapping key.
 */
export type KeyProvider = "keyFile" | "kms";

/**
 * An event in a chain of causes, with the relevant change if it has one.
 */
export interface Link {
  /**
   * The event's last revision, which identifies it.
   */
  revision: number;
  /**
   * The revision of its first change that the caller may read.
   */
  first: number;
  /**
   * By the log's clock, in RFC 3339 with milliseconds.
   */
  time: string;
  /**
   * The Audit-Id of its request.
   */
  id: string;
  /**
   * Its author.
   */
  actor: Actor;
  /**
   * The operation, such as `Create`, `Scale` or `Bind`.
   */
  intent: string;
  /**
   * The operation with its details, for people.
   */
  intentText: string;
  /**
   * The events that led to it.
   */
  cause: Cause;
  /**
   * Its effect, for people.
   */
  happened: string;
  /**
   * Present if it is part of a restore.
   */
  restore?: RestoreLink | null;
  /**
   * In a mirror: the `resourceVersion` of the change in the source.
   */
  sourceVersion?: string | null;
  /**
   * When it happened, for an access, and in a mirror for a change that was recorded late.
   */
  sourceTime?: SourceTime | null;
  /**
   * The kubectl command that made the request.
   */
  command?: ClientCommand | null;
  /**
   * The changed object.
   */
  key?: Key | null;
  /**
   * The revision of the change within its event.
   */
  changeRevision?: number | null;
  /**
   * What happened to the object.
   */
  change?: ChangeType | null;
  /**
   * The fields that an update changed.
   */
  diff?: FieldChange[] | null;
  /**
   * The changes that admission made to the request's object.
   */
  mutations?: Mutation[];
  /**
   * If Argo CD or Flux made the change, or the deletion that led to it. Absent before 0.6.
   */
  managed?: ManagedBy | null;
}

/**
 * An event, without the objects that it changed.
 */
export interface LogEvent {
  /**
   * The event's last revision, which identifies it.
   */
  revision: number;
  /**
   * The revision of its first change that the caller may read.
   */
  first: number;
  /**
   * By the log's clock, in RFC 3339 with milliseconds.
   */
  time: string;
  /**
   * The Audit-Id of its request.
   */
  id: string;
  /**
   * Its author.
   */
  actor: Actor;
  /**
   * The operation, such as `Create`, `Scale` or `Bind`.
   */
  intent: string;
  /**
   * The operation with its details, for people.
   */
  intentText: string;
  /**
   * The events that led to it.
   */
  cause: Cause;
  /**
   * Its effect, for people.
   */
  happened: string;
  /**
   * Present if it is part of a restore.
   */
  restore?: RestoreLink | null;
  /**
   * In a mirror: the `resourceVersion` of the change in the source.
   */
  sourceVersion?: string | null;
  /**
   * When it happened, for an access, and in a mirror for a change that was recorded late.
   */
  sourceTime?: SourceTime | null;
  /**
   * The kubectl command that made the request.
   */
  command?: ClientCommand | null;
}

/**
 * The manager that made a change, and why it did.
 */
export interface ManagedBy {
  /**
   * `Argo CD` or `Flux`.
   */
  tool: string;
  /**
   * `Application`, `ApplicationSet`, `Kustomization` or `HelmRelease`.
   */
  kind: string;
  /**
   * The manager. Its namespace may be empty if it is in another cluster.
   */
  manager: Key;
  /**
   * The managers above it that passed the change down, the nearest first. The other fields are those of the last.
   */
  through?: Key[];
  /**
   * Why the change was made.
   */
  reason: ManagedReason;
  /**
   * What was synced. Only a caller who may read the manager gets it.
   */
  sources?: SyncedSource[];
  /**
   * The edit, deletion or drift, if the caller may read it.
   */
  cause?: ManagedCause | null;
  /**
   * All this, for people.
   */
  text: string;
}

/**
 * The change in this cluster that made a manager write.
 */
export interface ManagedCause {
  /**
   * The event's revision.
   */
  revision: number;
  /**
   * In RFC 3339.
   */
  time: string;
  /**
   * Its author.
   */
  actor: Actor;
  /**
   * The manager, or for a drift the object.
   */
  key: Key;
}

/**
 * A new revision of a source; an edit or the deletion of the manager; a drift that it corrected; a sync without any of these; or unknown, because the manager cannot be read.
 */
export type ManagedReason = "commit" | "edit" | "deletion" | "drift" | "sync" | "unknown";

/**
 * A file of objects.
 */
export interface Manifest {
  /**
   * Its name, for messages.
   */
  name: string;
  /**
   * YAML documents or JSON.
   */
  text: string;
}

/**
 * How to carry out a restore or an undo in a mirror's source.
 */
export interface Manifests {
  /**
   * For a client-side `kubectl apply`, in order. An object that must lose a field is first listed with that field.
   */
  apply: unknown[];
  /**
   * The objects to delete afterwards.
   */
  delete: Key[];
  /**
   * Whether some of those are replaced, so that the manifests must be applied once more.
   */
  replaces: boolean;
  /**
   * To be sent last. They return the fields that `kubectl apply` has taken over to their writers.
   */
  patches: ObjectPatch[];
  /**
   * The same changes, for a program that makes them itself. Null before 0.4.
   */
  source: SourcePlan | null;
}

/**
 * A member or an invited server.
 */
export interface Member {
  /**
   * Its member id, which is never reused.
   */
  id: number;
  /**
   * Its name.
   */
  name: string;
  /**
   * Its `host:port`.
   */
  address: string;
  /**
   * Its place in the cluster.
   */
  role: MemberRole;
  /**
   * For a member: whether the leader has heard from it recently.
   */
  answers?: boolean | null;
  /**
   * For a member: the number of log entries that it is behind the leader.
   */
  lag?: number | null;
  /**
   * For an invited server: when its token expires, in RFC 3339.
   */
  expires?: string | null;
  /**
   * The program's version. Absent if unknown, as for a server before 0.3.
   */
  version?: string | null;
  /**
   * The commit that the program was built from, or `unknown` for a build without git. Absent if the version is.
   */
  commit?: string | null;
}

/**
 * A member's report on its keys, which servers also send to each other. None of it is secret.
 */
export interface MemberKeys {
  /**
   * The member's name.
   */
  name: string;
  /**
   * Its keyring reflects the rotations and shreds up to this revision.
   */
  revision: number;
  /**
   * The wrapping key of its keyring's file.
   */
  keyInUse: string | null;
  /**
   * The wrapping key that it would use for a new generation.
   */
  newestKey: string | null;
  /**
   * The holder of that key.
   */
  newestProvider: KeyProvider | null;
  /**
   * Why it has no such key.
   */
  noNewestKey: string | null;
  /**
   * Why it cannot be asked, cannot use its keyring, or could not after a restart.
   */
  error: string | null;
}

/**
 * The members as the leader knows them.
 */
export interface MemberList {
  /**
   * The leader's name.
   */
  leader: string | null;
  /**
   * The members, then the invited servers.
   */
  members: Member[];
  /**
   * After a removal: the keys that no reachable server has any more, with the remedy.
   */
  warnings?: string[];
}

/**
 * A server to invite.
 */
export interface MemberRequest {
  /**
   * Its name.
   */
  name: string;
  /**
   * The `host:port` at which the other servers reach it.
   */
  address: string;
  /**
   * Makes it a voter once it has caught up.
   */
  promote?: boolean;
  /**
   * The lifetime of its token. The default is a day.
   */
  ttlSeconds?: number | null;
}

/**
 * A server's place in the cluster.
 */
export type MemberRole = "leader" | "voter" | "learner" | "leaving" | "joining" | "invited";

/**
 * A period in which the recording may differ from its source.
 */
export interface MirrorGap {
  /**
   * In RFC 3339.
   */
  from: string;
  /**
   * Null while the gap lasts.
   */
  to: string | null;
  /**
   * The first revision in the gap.
   */
  fromRevision: number;
  /**
   * The last one. Null while the gap lasts.
   */
  toRevision: number | null;
  /**
   * Empty for all. A part of one is `RESOURCE@NAMESPACE` or `RESOURCE@NAMESPACE/NAME`.
   */
  resources: string[];
  /**
   * Whether changes may be missing. Otherwise they were only recorded late.
   */
  lossy: boolean;
  /**
   * The first cause.
   */
  reason: string;
}

/**
 * The state of a recording.
 */
export interface MirrorStatus {
  /**
   * The URL of the recorded cluster.
   */
  source: string;
  /**
   * The resources and API groups that are not recorded or not served, each with the reason.
   */
  omitted: {
    [k: string]: string;
  };
  /**
   * Oldest first.
   */
  gaps: MirrorGap[];
  /**
   * The recorded namespaces. Empty for all.
   */
  namespaces: string[];
  /**
   * The namespaces that `--exclude` leaves out.
   */
  excludedNamespaces: string[];
  /**
   * What is excluded or may not be read, as `RESOURCE` or `RESOURCE@NAMESPACE`.
   */
  unrecorded: string[];
  /**
   * Null before 0.4.
   */
  audit: AuthorRecords | null;
  /**
   * The calls of the admission webhook. Null before 0.4.
   */
  admission: AuthorRecords | null;
}

/**
 * A change that admission made to an object.
 */
export interface Mutation {
  /**
   * Whether a webhook or a policy made it.
   */
  kind: MutatorKind;
  /**
   * The name of the webhook or policy.
   */
  name: string;
  /**
   * A webhook's configuration.
   */
  configuration?: string | null;
  /**
   * A policy's binding.
   */
  binding?: string | null;
  /**
   * The changed fields.
   */
  paths: string[];
  /**
   * The number of further changed fields.
   */
  omittedPaths?: number | null;
}

/**
 * The kind of a mutating admission step.
 */
export type MutatorKind = "webhook" | "policy";

/**
 * A user's certificate, with all that a kubeconfig needs.
 */
export interface NewCertificate {
  /**
   * In PEM.
   */
  certificate: string;
  /**
   * In RFC 3339.
   */
  expires: string;
  /**
   * Its serial number, in hexadecimal.
   */
  serial: string;
  /**
   * The CA bundle, in PEM.
   */
  authority: string;
  /**
   * The servers to connect to.
   */
  servers: Voter[];
}

/**
 * A hold that was set.
 */
export interface NewHold {
  /**
   * Its name.
   */
  name: string;
  /**
   * History is kept from this revision on.
   */
  revision: number;
  /**
   * The resources whose history starts later, each with its oldest revision.
   */
  horizons: {
    [k: string]: number;
  };
}

/**
 * An invited server.
 */
export interface NewMember {
  /**
   * Its member id.
   */
  id: number;
  /**
   * Its name.
   */
  name: string;
  /**
   * Its `host:port`.
   */
  address: string;
  /**
   * Whether it becomes a voter once it has caught up.
   */
  promote: boolean;
  /**
   * The token with which it joins. It is shown only once.
   */
  token: string;
  /**
   * When the token expires, in RFC 3339.
   */
  expires: string;
  /**
   * The voters' URLs.
   */
  servers: string[];
  /**
   * Whether the answering server can sign certificates.
   */
  signs: boolean;
  /**
   * The answering server's cluster-wide flags.
   */
  flags: string[] | null;
}

/**
 * The recovery key that was set.
 */
export interface NewRecoveryKey {
  /**
   * Its id.
   */
  keyId: string;
  /**
   * What else the operator should do.
   */
  warnings: string[];
}

/**
 * A revocation that was made.
 */
export interface NewRevocation {
  /**
   * The revoked name or serial number.
   */
  target: string;
  /**
   * When it was revoked, in RFC 3339.
   */
  revoked: string;
  /**
   * The user who revoked it.
   */
  by: string;
  /**
   * That user's note.
   */
  reason: string;
  /**
   * The members that do not enforce it yet, and further steps.
   */
  warnings: string[];
}

/**
 * A join token that was created.
 */
export interface NewToken {
  /**
   * The token's first part.
   */
  id: string;
  /**
   * `server` or `agent`.
   */
  role: string;
  /**
   * The user who created it.
   */
  createdBy: string;
  /**
   * In RFC 3339.
   */
  expires: string;
  /**
   * The whole token. It is shown only once.
   */
  token: string;
  /**
   * The servers to join through.
   */
  servers: Voter[];
  /**
   * The answering server's cluster-wide flags.
   */
  flags: string[];
}

/**
 * Says that a backup has all events.
 */
export interface NoEvents {
  /**
   * The revision that was asked for.
   */
  after: number;
  /**
   * Always 0.
   */
  events: number;
}

/**
 * Says that a backup needs no base or keyring.
 */
export interface NoFile {
  /**
   * Always false.
   */
  needed: boolean;
}

/**
 * Why the scheduler's filters and scores cannot be shown.
 */
export type NoTrace = "pruned" | "otherLogic" | "notReproduced" | "timedOut" | "notScheduled" | "forbidden";

/**
 * Why a round cannot be compared.
 */
export type NotComparable = "pruned" | "otherLogic" | "noConfiguration" | "noDigest";

/**
 * A voter that would not store a new entry.
 */
export interface NotCounted {
  /**
   * The voter's name.
   */
  name: string;
  /**
   * `LowOnSpace`, `Silent` or `Behind`.
   */
  reason: string;
  /**
   * The reason as a clause.
   */
  message: string;
}

/**
 * A JSON merge patch.
 */
export interface ObjectPatch {
  /**
   * The object.
   */
  key: Key;
  /**
   * The patch.
   */
  patch: unknown;
}

/**
 * The present state of an object.
 */
export interface ObjectState {
  /**
   * False once it has been removed.
   */
  exists: boolean;
  /**
   * The causes of its deletion.
   */
  deletion: Chain | null;
  /**
   * With `diagnose=true`, if a manager deleted it: the undo that brings it back. Absent before 0.6.
   */
  repair?: Repair | null;
  /**
   * In the same case: what to do in git. Absent before 0.6.
   */
  git?: GitRepair | null;
  /**
   * What it waits for.
   */
  waiting: WaitReason[];
  /**
   * For a pod that is bound or is being scheduled.
   */
  scheduling: Scheduling | null;
  /**
   * The causes of its autoscaler's last rescale.
   */
  autoscaling?: Chain | null;
}

/**
 * Whether the log applied a request.
 */
export type Outcome = "accepted" | "rejected";

/**
 * An object on the way from a symptom to its root.
 */
export interface PathStep {
  /**
   * The object.
   */
  key: Key;
  /**
   * How the one before depends on it, for people.
   */
  relation: string | null;
  /**
   * Whether its fault reaches the one before depends on what a program does.
   */
  inferred: boolean;
  /**
   * Absent before 0.5.
   */
  state: HealthState;
  /**
   * Null if it only passes the fault on.
   */
  symptom: string | null;
  /**
   * The start of the symptom.
   */
  since: Point | null;
  /**
   * The pod that `reason` and `log` are about.
   */
  pod: Key | null;
  /**
   * Its report, unless that is the diagnosis' own.
   */
  reason: string | null;
  /**
   * Only of the root.
   */
  log: string[];
  /**
   * The run that `log` is from. Absent before 0.5.
   */
  run?: ContainerRun | null;
}

/**
 * A member, as one server knows it.
 */
export interface Peer {
  /**
   * Its member id.
   */
  id: number;
  /**
   * Its name.
   */
  name: string;
  /**
   * Its `host:port`.
   */
  address: string;
  /**
   * False for a learner.
   */
  voter: boolean;
  /**
   * Whether the leader has heard from it recently. Null unless the leader answers.
   */
  answers: boolean | null;
}

/**
 * What a change would do.
 */
export interface Plan {
  /**
   * The revision that the plan started from.
   */
  revision: number;
  /**
   * Also of omitted items.
   */
  counts: PlanCounts;
  /**
   * Problems first.
   */
  items: PlanItem[];
  /**
   * The number of further items.
   */
  omitted: number;
  /**
   * Objects that the caller may not read are left out.
   */
  hidden: boolean;
  /**
   * The webhooks, operators and controllers that could change the result.
   */
  notRun: string[];
  /**
   * The bound that ended the plan early.
   */
  incomplete: string | null;
  /**
   * With `since`: the value of `since` that continues the check.
   */
  next: number | null;
  /**
   * What the answer could not see. Absent before 0.4.
   */
  unseen?: Unseen[];
}

/**
 * The totals of a plan, over the objects that the caller may read.
 */
export interface PlanCounts {
  /**
   * Pods that would be deleted, including the restarted and the preempted ones.
   */
  stopped: number;
  /**
   * Pods that would get a node, including replacements.
   */
  started: number;
  /**
   * Pods that would be replaced, or whose containers would.
   */
  restarted: number;
  /**
   * Pods that the scheduler would evict.
   */
  preempted: number;
  /**
   * New pods that would get no node.
   */
  pending: number;
  /**
   * Refused writes: one for each manifest, workload or past change.
   */
  refused: number;
  /**
   * Pods that a disruption budget would keep on a drained node.
   */
  blocked: number;
  /**
   * Services that would be left without a ready endpoint.
   */
  noEndpoints: number;
  /**
   * Volumes whose data would be deleted.
   */
  volumesDeleted: number;
  /**
   * Items that should stop a pipeline.
   */
  problems: number;
  /**
   * New objects' needs that a program which was not run may supply. Absent before 0.5.
   */
  unknown: number;
  /**
   * With `since`: the past changes that were checked.
   */
  checked: number;
}

/**
 * One consequence of a change.
 */
export interface PlanItem {
  /**
   * What would happen.
   */
  consequence: Consequence;
  /**
   * The object. Null for a manifest that was refused. A new pod's name is only an example.
   */
  key: Key | null;
  /**
   * A pod's workload.
   */
  owner: Key | null;
  /**
   * The details, for people.
   */
  message: string;
  /**
   * With `since`: the past change.
   */
  event: LogEvent | null;
}

/**
 * The changes to plan, which are made in this order.
 */
export interface PlanRequest {
  /**
   * Manifests to apply.
   */
  files?: Manifest[];
  /**
   * Objects to delete.
   */
  delete?: PlanTarget[];
  /**
   * The label selector of nodes that fail.
   */
  lose?: string | null;
  /**
   * Nodes to drain.
   */
  drain?: string[];
  /**
   * Checks the changes after this revision or time against the policies in `files`, instead.
   */
  since?: string | null;
  /**
   * Starts from this revision or time instead of the present.
   */
  at?: string | null;
  /**
   * Missing objects that something else will create. What needs one gets a warning. Servers before 0.6 refuse it.
   */
  assume?: PlanTarget[];
}

/**
 * An object to delete, or to assume.
 */
export interface PlanTarget {
  /**
   * Such as `apps/deployments`.
   */
  resource?: string;
  /**
   * Empty for a cluster-scoped object.
   */
  namespace?: string;
  /**
   * The object's name.
   */
  name?: string;
}

/**
 * A revision with its time.
 */
export interface Point {
  /**
   * The revision.
   */
  revision: number;
  /**
   * In RFC 3339.
   */
  time: string;
  /**
   * In a mirror, if the revision was recorded late: when the source made its change.
   */
  sourceTime?: SourceTime | null;
}

/**
 * A sort of record in history. `attributedChanges` are those of a mirror's changes whose author is known.
 */
export type RecordSort =
  "changes" | "attributedChanges" | "secretReads" | "exec" | "attach" | "portforward" | "issue" | "refusals" | "rights";

/**
 * An event with its digest.
 */
export interface RecordedEvent {
  /**
   * The event's last revision, which identifies it.
   */
  revision: number;
  /**
   * The revision of its first change that the caller may read.
   */
  first: number;
  /**
   * By the log's clock, in RFC 3339 with milliseconds.
   */
  time: string;
  /**
   * The Audit-Id of its request.
   */
  id: string;
  /**
   * Its author.
   */
  actor: Actor;
  /**
   * The operation, such as `Create`, `Scale` or `Bind`.
   */
  intent: string;
  /**
   * The operation with its details, for people.
   */
  intentText: string;
  /**
   * The events that led to it.
   */
  cause: Cause;
  /**
   * Its effect, for people.
   */
  happened: string;
  /**
   * Present if it is part of a restore.
   */
  restore?: RestoreLink | null;
  /**
   * In a mirror: the `resourceVersion` of the change in the source.
   */
  sourceVersion?: string | null;
  /**
   * When it happened, for an access, and in a mirror for a change that was recorded late.
   */
  sourceTime?: SourceTime | null;
  /**
   * The kubectl command that made the request.
   */
  command?: ClientCommand | null;
  /**
   * The digest of history up to and including it, in hexadecimal.
   */
  digest: string;
  /**
   * The changed objects, as `RESOURCE/NAMESPACE/NAME`.
   */
  keys?: string[] | null;
}

/**
 * Sets the recovery key.
 */
export interface RecoveryKeyRequest {
  /**
   * Its public half: a post-quantum recipient of age, `age1pq1…`.
   */
  publicKey: string;
  /**
   * Allows it to replace another key.
   */
  replace?: boolean;
}

/**
 * What a server has checked by reading the archive. It does not cover the recovery key, which no server has.
 */
export interface RecoveryProof {
  /**
   * The server's name.
   */
  server: string;
  /**
   * When it last found all files that a recovery needs, in RFC 3339. It has read each of them.
   */
  readAt: string;
  /**
   * When it last folded them, and got its own state.
   */
  foldedAt: string | null;
}

/**
 * Whether the archive and the recovery key would bring the cluster back.
 */
export interface RecoveryStatus {
  /**
   * If not, `reason` says why.
   */
  recoverable: boolean;
  /**
   * The time of the last event that can be recovered, in RFC 3339.
   */
  upTo: string | null;
  /**
   * That event's revision.
   */
  revision: number | null;
  /**
   * Why the cluster is not recoverable, with the remedy.
   */
  reason: string | null;
  /**
   * The id of the recovery key, which its file has in a comment.
   */
  keyId: string | null;
  /**
   * The last time that a server read the archive back. Absent before 0.4.
   */
  proof?: RecoveryProof | null;
  /**
   * Why the recovery key does not count as collected, with the remedy. While this is present, the cluster is not recoverable.
   */
  uncollectedKey?: string | null;
  /**
   * The warnings of all servers that answer this one.
   */
  warnings: RecoveryWarning[];
}

/**
 * A problem with a server's key files, or with the archive.
 */
export interface RecoveryWarning {
  /**
   * The server's name.
   */
  server: string;
  /**
   * The problem, with the remedy.
   */
  message: string;
}

/**
 * What a refused request asked for, whether or not that exists. It is also the stored form.
 */
export interface Refusal {
  /**
   * The response's status code.
   */
  code: number;
  /**
   * The stage.
   */
  by: RefusedBy;
  /**
   * The request's verb, such as `list`.
   */
  verb: string;
  /**
   * Such as `apps/deployments`. Empty for a path that is no resource.
   */
  resource: string;
  /**
   * Such as `exec`, or empty.
   */
  subresource: string;
  /**
   * Empty for the cluster's scope.
   */
  namespace: string;
}

/**
 * The stage that refused a request. `handler` stands for a route's own checks.
 */
export type RefusedBy = "authentication" | "impersonation" | "authorization" | "admission" | "handler";

/**
 * The nodes that a filter rejected for one reason.
 */
export interface Rejection {
  /**
   * The filter's name.
   */
  plugin: string;
  /**
   * Its message.
   */
  reason: string;
  /**
   * The number of nodes.
   */
  count: number;
  /**
   * The names of some of them.
   */
  nodes: string[];
}

/**
 * A hold that was released.
 */
export interface ReleasedHold {
  /**
   * Its name.
   */
  name: string;
}

/**
 * The advice for one root.
 */
export interface Repair {
  /**
   * Its sort.
   */
  kind: RepairKind;
  /**
   * The reason, for people. An undo has one only if it is for no cause.
   */
  reason: string;
  /**
   * To run in this order.
   */
  commands: string[];
}

/**
 * `undo`: a trial or a node's report supports it. `dryRun`: it is untested. `restart`: pods are out of date. `supply`: something is missing.
 */
export type RepairKind = "undo" | "dryRun" | "restart" | "supply";

/**
 * Why a replay stopped.
 */
export interface ReplayFailure {
  /**
   * The cause, for people.
   */
  message: string;
}

/**
 * A line of a replay. The last one is a summary or an error.
 */
export type ReplayLine =
  | (ReplayProgress & {
      type: "progress";
    })
  | (Round & {
      type: "round";
    })
  | (Decision & {
      type: "decision";
    })
  | (ReplaySummary & {
      type: "summary";
    })
  | (ReplayFailure & {
      type: "error";
    });

/**
 * How far a replay has come.
 */
export interface ReplayProgress {
  /**
   * The last round that was replayed.
   */
  revision: number;
  /**
   * The end of the range.
   */
  to: number;
}

/**
 * The result of a replay.
 */
export interface ReplaySummary {
  /**
   * The first revision.
   */
  from: number;
  /**
   * The last revision.
   */
  to: number;
  /**
   * The number of rounds.
   */
  rounds: number;
  /**
   * The number of replayed decisions.
   */
  decisions: number;
  /**
   * The number of rounds that equal their record.
   */
  equal: number;
  /**
   * Of those, the rounds without a digest, which were compared by their events.
   */
  equalByEvents: number;
  /**
   * The number of rounds that differ.
   */
  different: number;
  /**
   * The number of rounds that cannot be compared.
   */
  notComparable: number;
  /**
   * Those rounds, by reason.
   */
  reasons: {
    [k: string]: number;
  };
  /**
   * The horizon, if the range starts before it.
   */
  prunedBefore: number | null;
  /**
   * The breakpoint, if one was set.
   */
  breakpoint: Breakpoint | null;
  /**
   * The replay's duration.
   */
  seconds: number;
  /**
   * Its speed.
   */
  roundsPerSecond: number;
}

/**
 * What became of a request.
 */
export interface RequestOutcome {
  /**
   * Its Audit-Id.
   */
  id: string;
  /**
   * The number of its last attempt.
   */
  attempt: number;
  /**
   * The outcome of that attempt.
   */
  outcome: Outcome;
  /**
   * If accepted: the event's first revision.
   */
  first?: number | null;
  /**
   * If accepted: the event's last revision.
   */
  revision?: number | null;
  /**
   * If rejected: the reason.
   */
  why?: string | null;
  /**
   * All events with this id.
   */
  revisions: number[];
}

/**
 * One server's view of the members and their links, by their names. A broken link shows after about 5 s, and a lag after 15 s.
 */
export interface Resilience {
  /**
   * The voters of which any one can stop, and leave a majority that takes writes.
   */
  canLose: string[];
  /**
   * The voters without which no majority takes writes.
   */
  cannotLose: string[];
  /**
   * The other voters: the answer depends on something that no server has reported, or on who wins an election.
   */
  unknown: string[];
  /**
   * The members that are known to run.
   */
  up: string[];
  /**
   * The members that no running server reaches, and that this one does not hear.
   */
  down: string[];
  /**
   * The broken links, except those to members that are down.
   */
  brokenLinks: BrokenLink[];
  /**
   * The voters that are not down, and yet do not count towards a majority. Absent before 0.6, whose verdict ignores them.
   */
  notCounted?: NotCounted[] | null;
}

/**
 * A resource that is or was served.
 */
export interface Resource {
  /**
   * Empty for the core group.
   */
  group: string;
  /**
   * A served version, if it has one.
   */
  version: string;
  /**
   * Such as `deployments`.
   */
  plural: string;
  /**
   * Such as `Deployment`.
   */
  kind: string;
  /**
   * Whether its objects are in namespaces.
   */
  namespaced: boolean;
}

/**
 * A further restore or undo.
 */
export interface RestoreCommand {
  /**
   * For a shell.
   */
  command: string;
  /**
   * The same as a `RestoreRequest`, without an upload's objects.
   */
  request: unknown;
}

/**
 * An object that a restore changed.
 */
export interface RestoreItem {
  /**
   * The object.
   */
  key: Key;
  /**
   * What the restore did to it.
   */
  change: ChangeType;
  /**
   * The changed fields. For a creation or deletion, the top-level fields.
   */
  diff: FieldChange[];
  /**
   * The diff is empty because the answer grew too large.
   */
  diffLeftOut?: boolean;
  /**
   * The users whose later changes of the object are discarded.
   */
  discards?: string[];
  /**
   * Present if the change does not lead back to an earlier version.
   */
  purpose?: RestorePurpose | null;
}

/**
 * A line of a restore with `lines=true`.
 */
export type RestoreLine =
  | RestoreProgress
  | RestoreResult
  /**
   * The restore has failed.
   */
  | {
      /**
       * A Kubernetes `Status`.
       */
      error: unknown;
    };

/**
 * An event's place in a restore.
 */
export interface RestoreLink {
  /**
   * The revision that was restored.
   */
  at: number;
  /**
   * The restore's previous event.
   */
  continues: number | null;
  /**
   * The restore's next event.
   */
  continuedIn: number | null;
  /**
   * The backup that the objects came from.
   */
  source?: Backup | null;
}

/**
 * An object that is not as it was.
 */
export interface RestoreNote {
  /**
   * The object, as `RESOURCE/NAMESPACE/NAME`.
   */
  key: string;
  /**
   * The reason, for people.
   */
  why: string;
}

/**
 * A restore in progress.
 */
export interface RestoreProgress {
  /**
   * The id with which it can be resumed.
   */
  id: string;
  /**
   * The revision that is being restored.
   */
  at: number;
  /**
   * The number of objects restored so far.
   */
  done: number;
  /**
   * The number of objects planned so far.
   */
  of: number;
  /**
   * The events written so far.
   */
  revisions: number[];
  /**
   * The objects changed since the previous line.
   */
  items: RestoreItem[];
  /**
   * The objects whose deletion must finish first.
   */
  waitingFor?: string[] | null;
}

/**
 * `retain`: a volume gets the policy Retain. `replace`: a pod that blocks its controller is deleted. `restart`: a workload is rolled.
 */
export type RestorePurpose = "retain" | "replace" | "restart";

/**
 * Whether an object, or what a program changed, gets its earlier version. No keeps the present one.
 */
export interface RestoreQuestion {
  /**
   * For people.
   */
  text: string;
  /**
   * The program, to be added to `revertUsers` or `keepUsers`.
   */
  user?: string | null;
  /**
   * The claim, to be added to `replaceClaims`.
   */
  claim?: string | null;
  /**
   * The object, to be added to `revert` or `keep`.
   */
  object?: Key | null;
  /**
   * For a manager that would delete objects again: those to be added to `revert` or `keep`. Servers before 0.6 omit it.
   */
  keys?: Key[];
  /**
   * For a conflict: its fields, from their present values to the earlier ones. A Secret has none.
   */
  diff?: FieldChange[];
  /**
   * The objects concerned.
   */
  objects: RestoreNote[];
  /**
   * The same request with the answer yes.
   */
  yes: RestoreCommand;
  /**
   * The same request with the answer no.
   */
  no: RestoreCommand;
}

/**
 * What to restore. Without a namespace or a name, it is the whole cluster.
 */
export interface RestoreRequest {
  /**
   * A revision or an RFC 3339 time. For an upload, the backup's revision. For an undo it is optional, and no later change is selected.
   */
  at?: string;
  /**
   * In place of `at`: the moment just before the event that has this revision.
   */
  before?: number | null;
  /**
   * Inverts these changes, instead of returning to a moment.
   */
  undo?: UndoSelection | null;
  /**
   * The namespace to restore, or that of the named object.
   */
  namespace?: string | null;
  /**
   * The named object's resource, such as `apps/deployments`.
   */
  resource?: string | null;
  /**
   * The name of the one object to restore.
   */
  name?: string | null;
  /**
   * Restores only these kinds and objects.
   */
  include?: RestoreTarget[];
  /**
   * Leaves these kinds and objects as they are.
   */
  exclude?: RestoreTarget[];
  /**
   * Restores only the objects whose labels match, now or at the moment.
   */
  labelSelector?: string | null;
  /**
   * These objects, each a `Key`, stay in their present versions.
   */
  keep?: unknown[];
  /**
   * These objects get their earlier versions, despite a conflict, harm, a program's change, live state or a finalizer. One that is gone
   * returns, even if it was not selected.
   */
  revert?: unknown[];
  /**
   * Rolls the workloads whose pods still carry the change.
   */
  restart?: boolean;
  /**
   * Also reverts declared live state, and what programs wrote.
   */
  includeLiveState?: boolean;
  /**
   * The users whose changes stay.
   */
  keepUsers?: string[];
  /**
   * The users whose changes are reverted.
   */
  revertUsers?: string[];
  /**
   * The claims, as `NAME` or `NAMESPACE/NAME`, that were made again and get their earlier volumes back.
   */
  replaceClaims?: string[];
  /**
   * Also deletes newer objects whose deletion runs another program's finalizer.
   */
  runFinalizers?: boolean;
  /**
   * Deleted custom resources return without their last status.
   */
  withoutStatus?: boolean;
  /**
   * A claim whose volume is gone is filled from its newest ready VolumeSnapshot before the moment.
   */
  fromSnapshots?: boolean;
  /**
   * Reports the changes without making them.
   */
  dryRun?: boolean;
  /**
   * Lets the reclaim policies delete the data of volumes whose claims the restore removes.
   */
  deleteVolumeData?: boolean;
  /**
   * How long to wait for terminating objects. The default is the maximum, 30.
   */
  waitSeconds?: number | null;
  /**
   * The id of an interrupted restore to resume.
   */
  id?: string | null;
  /**
   * For an upload: where the objects come from.
   */
  source?: UploadSource | null;
  /**
   * For an upload: the past objects.
   */
  objects?: UploadedObject[] | null;
}

/**
 * A finished restore.
 */
export interface RestoreResult {
  /**
   * The Audit-Id of its events.
   */
  id: string;
  /**
   * The revision that was restored. For an undo, the newest revision that it could select.
   */
  at: number;
  /**
   * Whether nothing was written.
   */
  dryRun: boolean;
  /**
   * The events that it wrote.
   */
  revisions: number[];
  /**
   * The objects that it could not restore, and the claims that lack their data.
   */
  left: RestoreNote[];
  /**
   * How often it planned.
   */
  plans: number;
  /**
   * The objects that differ from the past by design.
   */
  warnings: RestoreNote[];
  /**
   * The live state and the programs' changes that it left alone.
   */
  liveState?: RestoreNote[];
  /**
   * What the final comparison with the moment found, beyond the other lists.
   */
  differences?: RestoreNote[];
  /**
   * For an undo: the selected events.
   */
  undone?: number[];
  /**
   * For an undo: what has changed again, and stays so.
   */
  conflicts?: RestoreNote[];
  /**
   * 0 if everything selected is back, or would be after a dry run; otherwise 1. Servers before 0.4 omit it.
   */
  exitCode?: number | null;
  /**
   * The selected objects that are not back. Only these give the exit code 1. Servers before 0.5 omit it.
   */
  notBack?: RestoreNote[];
  /**
   * The selected objects that stay as they are in whole or in part, with the reason. Servers before 0.5 omit it.
   */
  kept?: RestoreNote[];
  /**
   * The selected objects that are not known to be back, because their comparison or the search for their pods was cut or forbidden.
   * They are among the `warnings` too, and do not change the exit code. Servers before 0.6 omit it.
   */
  unchecked?: RestoreNote[];
  /**
   * Whether a conflict or harm without an answer stopped it. Servers before 0.5 omit it.
   */
  stopped?: boolean | null;
  /**
   * Why the result was not tried in a sandbox.
   */
  untried?: string | null;
  /**
   * The pods, and a CronJob's Jobs, that will go on carrying the change.
   */
  stalePods?: RestoreNote[];
  /**
   * The keys of those that are Jobs or their pods, and so are meant to end by themselves. Servers before 0.6 omit it.
   */
  ofJobs?: string[];
  /**
   * The same request with `restart`, if that replaces one of those pods.
   */
  restart?: RestoreCommand | null;
  /**
   * If Helm's last operation was undone already: the undo of the one before.
   */
  earlierOperation?: RestoreCommand | null;
  /**
   * What only the caller can decide. Their objects are also in `left` or `conflicts`.
   */
  questions?: RestoreQuestion[];
  /**
   * The command that brings back more of the rest. It destroys no data, and reverts no lock. Servers before 0.5 may give several, to be run in order.
   */
  cures?: RestoreCommand[];
  /**
   * The managers of Argo CD or Flux that will take back a part of it. Their objects are also in `left`. Servers before 0.6 omit it.
   */
  takenBack?: TakenBack[];
  /**
   * Only the kinds that the caller may list were compared.
   */
  onlyReadable?: boolean;
  /**
   * The backup of an upload.
   */
  source?: Backup | null;
  /**
   * Present in a mirror, where every restore is a dry run.
   */
  manifests?: Manifests | null;
  /**
   * The changed objects. With `lines=true`, they are in the earlier lines instead.
   */
  items?: RestoreItem[] | null;
}

/**
 * A kind, or one object of it.
 */
export interface RestoreTarget {
  /**
   * Such as `apps/deployments`.
   */
  resource: string;
  /**
   * Without it, every object of the resource.
   */
  name?: string | null;
}

/**
 * The effect of a change to the policy.
 */
export interface RetentionChange {
  /**
   * The event that records it. Null in a dry run.
   */
  revision: number | null;
  /**
   * An estimate of the space that each server frees. Null if history could not be read.
   */
  freedBytes: number | null;
  /**
   * The oldest revision that stays; 0 if nothing is pruned.
   */
  horizon: number;
  /**
   * The same for the resources whose own horizon moves.
   */
  horizons: {
    [k: string]: number;
  };
}

/**
 * The retention policy.
 */
export interface RetentionReport {
  /**
   * False if the cluster has no policy, and so keeps everything.
   */
  recorded: boolean;
  /**
   * The retention of all history.
   */
  all: string;
  /**
   * The resources that have a retention of their own.
   */
  resources: {
    [k: string]: string;
  };
  /**
   * The retention of the plain renewals of Leases.
   */
  renewals: string;
  /**
   * The size bound.
   */
  maxBytes: number | null;
  /**
   * Each namespace's budget.
   */
  namespaceBytesPerHour: number | null;
  /**
   * The history on the server that answers, before any change.
   */
  history: HistorySize | null;
  /**
   * The flags that replace parts of the policy, and settings that have no effect.
   */
  warnings: string[];
  /**
   * Present in the answer to a change.
   */
  change?: RetentionChange | null;
}

/**
 * Changes to the policy. A retention is a duration (`90d`, `6mo`), a number of revisions (`1000revisions`), or `forever`. What is left out stays as it is.
 */
export interface RetentionRequest {
  /**
   * Starts from a new cluster's policy instead of the present one.
   */
  defaults?: boolean;
  /**
   * The retention of all history.
   */
  all?: string | null;
  /**
   * The retention of resources, by plural, kind or short name. `forever` removes a resource's own retention.
   */
  resources?: {
    [k: string]: string;
  };
  /**
   * The retention of the plain renewals of Leases.
   */
  renewals?: string | null;
  /**
   * The size bound; 0 for none.
   */
  maxBytes?: number | null;
  /**
   * Each namespace's budget; 0 for none.
   */
  namespaceBytesPerHour?: number | null;
  /**
   * Changes nothing, and only reports the effect.
   */
  dryRun?: boolean;
}

/**
 * The cluster's position.
 */
export interface Revision {
  /**
   * It includes every write that was acknowledged before the request.
   */
  revision: number;
  /**
   * The cluster's name, for people, if it was asked for.
   */
  cluster?: string | null;
  /**
   * With `cluster`: its id, which a recovery or a fork changes. Absent before 0.4.
   */
  id?: string | null;
  /**
   * With `cluster`, in a mirror: its gaps, without their reasons and without those of single objects.
   */
  gaps?: MirrorGap[] | null;
  /**
   * With `parse`: that moment as a revision or an RFC 3339 time.
   */
  parsed?: string | null;
}

/**
 * A revocation.
 */
export interface Revocation {
  /**
   * The revoked name or serial number.
   */
  target: string;
  /**
   * When it was revoked, in RFC 3339.
   */
  revoked: string;
  /**
   * The user who revoked it.
   */
  by: string;
  /**
   * That user's note.
   */
  reason: string;
}

/**
 * All revocations.
 */
export interface RevocationList {
  /**
   * Oldest first.
   */
  revocations: Revocation[];
}

/**
 * Who revoked a certificate, and when.
 */
export interface RevocationNote {
  /**
   * Such as `user/ann` or `serial/1f`.
   */
  target: string;
  /**
   * In RFC 3339.
   */
  time: string;
  /**
   * The user's name.
   */
  by: string;
  /**
   * As that user gave it.
   */
  reason: string;
}

/**
 * Certificates to revoke.
 */
export interface RevocationRequest {
  /**
   * `user/NAME`, `node/NAME`, `server/NAME` or `serial/HEX`.
   */
  target: string;
  /**
   * A note for the list of revocations.
   */
  reason?: string;
  /**
   * Allows revoking the caller's or the administrator's certificate.
   */
  force?: boolean;
}

/**
 * A user's rights at a moment.
 */
export interface Rights {
  /**
   * The moment.
   */
  revision: number;
  /**
   * The groups that the user is taken to have.
   */
  groups: string[];
  /**
   * The certificates, then the ClusterRoleBindings, then the RoleBindings.
   */
  items: Grant[];
  /**
   * What the list may lack, for people.
   */
  notes: string[];
  /**
   * The revocations of the user's certificates up to the moment, oldest first.
   */
  revocations?: RevocationNote[];
  /**
   * The newest tokens and certificates that the user has issued up to the moment. They outlast the user's own rights.
   */
  issued?: Change[];
  /**
   * What was searched. Absent before 0.6.
   */
  coverage?: Coverage | null;
  /**
   * What the answer could not see.
   */
  unseen?: Unseen[];
}

/**
 * The result of a rotation.
 */
export interface RotatedTokenKeys {
  /**
   * The ids of the keys that no longer sign.
   */
  superseded: string[];
}

/**
 * A replayed round.
 */
export interface Round {
  /**
   * The event that opened it.
   */
  revision: number;
  /**
   * The revision of the state that it read.
   */
  world: number;
  /**
   * The time that its decisions saw, in RFC 3339.
   */
  clock: string;
  /**
   * The number of its decisions that the caller may read.
   */
  decisions: number;
  /**
   * How it compares with the record.
   */
  result: Comparison;
  /**
   * Why it cannot be compared.
   */
  reason: NotComparable | null;
  /**
   * The digest of the recorded decisions.
   */
  recordedDigest: string | null;
  /**
   * The digest of the replayed decisions.
   */
  replayedDigest: string | null;
}

/**
 * How a pod got its node, or why it has none.
 */
export interface Scheduling {
  /**
   * The pod's node.
   */
  node: string | null;
  /**
   * The event that bound it.
   */
  bind: Bind | null;
  /**
   * The scheduler's filters and scores.
   */
  trace: Trace | null;
  /**
   * Why there is no trace.
   */
  noTrace: NoTrace | null;
}

/**
 * A server's background check of its stored data, and the damage that it knows of.
 */
export interface ScrubStatus {
  /**
   * Whether a pass has begun and is not complete.
   */
  running: boolean;
  /**
   * The bytes that this pass has checked.
   */
  checkedBytes: number;
  /**
   * When the last complete pass ended, in RFC 3339.
   */
  lastPass: string | null;
  /**
   * The bytes that it checked.
   */
  lastPassBytes: number;
  /**
   * The first damage found, by the check or by any read, until the state is rebuilt.
   */
  damage: string | null;
  /**
   * Whether the server is copying or verifying another server's state.
   */
  rebuilding: boolean;
}

/**
 * The period in which one sort of record was searched.
 */
export interface Searched {
  /**
   * The sort.
   */
  records: RecordSort;
  /**
   * In RFC 3339. Null for all time, on a cluster that was created empty.
   */
  from: string | null;
  /**
   * In RFC 3339.
   */
  to: string;
  /**
   * The parts of the period that were not recorded whole.
   */
  gaps?: SourceTime[];
  /**
   * The resources with a shorter retention, each with the time at which its history begins.
   */
  beginsLater?: {
    [k: string]: string;
  };
  /**
   * The period ends by the time of writing, so a record that happened in it and was written later is outside.
   */
  byTimeOfWriting?: boolean;
}

/**
 * Where clients and agents reach the cluster.
 */
export interface ServerList {
  /**
   * The voters.
   */
  servers: Voter[];
  /**
   * The CA bundle, in PEM.
   */
  authority: string;
}

/**
 * The result of a shred.
 */
export interface Shredded {
  /**
   * The Secret's namespace.
   */
  namespace: string;
  /**
   * The Secret's name.
   */
  name: string;
  /**
   * The revision of the shred.
   */
  revision: number;
  /**
   * Whether the Secret has a current version, which stays readable.
   */
  exists: boolean;
  /**
   * The number of versions that became unreadable.
   */
  shreddedVersions: number;
  /**
   * The number of versions that were never encrypted, and stay readable.
   */
  unencryptedVersions: number;
  /**
   * Each member's progress.
   */
  members: Erasure[];
}

/**
 * The writes that carry out a restore or an undo in a mirror's source.
 */
export interface SourcePlan {
  /**
   * The URL at which the mirror reaches the source.
   */
  url: string;
  /**
   * The uids of `kube-system` and of the namespaces concerned, as far as they are known. They identify the source.
   */
  namespaces: {
    [k: string]: string;
  };
  /**
   * In order.
   */
  steps: SourceStep[];
}

/**
 * One write. Its objects have their desired state, their uid and their `managedFields`.
 */
export interface SourceStep {
  /**
   * The object.
   */
  key: Key;
  /**
   * As the mirror has it. Null for a creation.
   */
  recorded: unknown;
  /**
   * Null for a deletion. A new object's uid stands for the one that the source will choose.
   */
  wanted: unknown;
  /**
   * Whether a deletion leaves the dependents.
   */
  orphans: boolean;
  /**
   * The volume claims that a deletion removes.
   */
  claims: Key[];
}

/**
 * When a mirror's source made a change. The two times are equal if the source has told it exactly.
 */
export interface SourceTime {
  /**
   * In RFC 3339.
   */
  earliest: string;
  /**
   * In RFC 3339.
   */
  latest: string;
}

/**
 * One server's state. It answers without a leader too.
 */
export interface Status {
  /**
   * The server's name.
   */
  name: string;
  /**
   * Its member id.
   */
  id: number;
  /**
   * The leader's name, if it knows one.
   */
  leader: string | null;
  /**
   * Its Raft term.
   */
  term: number;
  /**
   * `leader`, `follower`, `candidate`, `learner` or `stopped`.
   */
  role: string;
  /**
   * The last revision that it has applied.
   */
  revision: number;
  /**
   * The last log index that it has applied.
   */
  applied: number;
  /**
   * The digest of its history, in hexadecimal.
   */
  digest: string;
  /**
   * The log's clock, in RFC 3339.
   */
  clock: string;
  /**
   * Why it serves no requests.
   */
  fault: string | null;
  /**
   * Whether its history has diverged from the majority's.
   */
  fenced: boolean;
  /**
   * Whether no leader with a majority has answered it for 5 s. Absent if false, and before 0.3.
   */
  majorityLost?: boolean;
  /**
   * Problems that do not keep it from serving.
   */
  warnings: string[];
  /**
   * The members that it knows.
   */
  members: Peer[];
  /**
   * Which voters the cluster can lose now, as it sees the links between the members. Absent before 0.5.
   */
  resilience?: Resilience | null;
  /**
   * The oldest retained revision; 0 if nothing was pruned.
   */
  horizon: number;
  /**
   * The same for the resources that have a horizon of their own.
   */
  horizons: {
    [k: string]: number;
  };
  /**
   * The number of holds on history.
   */
  holds: number;
  /**
   * The size and growth of its history. Absent just after its start, and before 0.3.
   */
  history?: HistorySize | null;
  /**
   * Its flags that replace parts of the retention policy while it leads.
   */
  retentionFlags?: string[];
  /**
   * The format level.
   */
  level: number;
  /**
   * The highest format level that it reads. Absent before 0.3.
   */
  supportedLevel?: number | null;
  /**
   * The cluster's id.
   */
  cluster?: string | null;
  /**
   * The encryption of Secrets. Absent before 0.2.
   */
  secrets?: EncryptionSummary | null;
  /**
   * Present with `--archive`.
   */
  archive?: ArchiveStatus | null;
  /**
   * Whether the cluster can be recovered from that archive. Absent before 0.3.
   */
  recovery?: RecoveryStatus | null;
  /**
   * The background check of its stored data. Absent before 0.3.
   */
  scrub?: ScrubStatus | null;
  /**
   * Its CAs, its own certificate, and those of the 100 connected nodes that expire first. Absent before 0.5.
   */
  certificates?: CertificateStatus[];
  /**
   * Present if it records another cluster.
   */
  mirror?: MirrorStatus | null;
  /**
   * The program's version. Absent if unknown, as for a server before 0.3.
   */
  version?: string | null;
  /**
   * The commit that the program was built from, or `unknown` for a build without git. Absent if the version is.
   */
  commit?: string | null;
}

/**
 * One source of a sync.
 */
export interface SyncedSource {
  /**
   * Its URL, without credentials. Empty if it is not known.
   */
  repository: string;
  /**
   * The folder in a repository or an artifact.
   */
  path?: string | null;
  /**
   * The name of a chart.
   */
  chart?: string | null;
  /**
   * The branch's head, or the version of a chart or an artifact.
   */
  revision: string;
  /**
   * The revision of the sync before.
   */
  previous?: string | null;
  /**
   * `git log OLD..NEW -- PATH`, which lists the commits that the sync brought.
   */
  command?: string | null;
}

/**
 * A manager that will take objects back, and what to do instead.
 */
export interface TakenBack {
  /**
   * The manager.
   */
  manager: Key;
  /**
   * What to do in git first, for people.
   */
  inGit?: string | null;
  /**
   * In place of `inGit`: the undo of the manager's edit, which must come first.
   */
  first?: RestoreCommand | null;
  /**
   * The command that afterwards returns what git cannot: data, addresses and generated Secrets.
   */
  afterwards?: RestoreCommand | null;
}

/**
 * A join token without its secret.
 */
export interface TokenInfo {
  /**
   * The token's first part.
   */
  id: string;
  /**
   * `server` or `agent`.
   */
  role: string;
  /**
   * The user who created it.
   */
  createdBy: string;
  /**
   * In RFC 3339.
   */
  expires: string;
}

/**
 * A key that verifies service account tokens.
 */
export interface TokenKey {
  /**
   * Its id.
   */
  id: string;
  /**
   * The server that signs with it.
   */
  server: string;
  /**
   * Whether it still signs.
   */
  state: TokenKeyState;
  /**
   * In RFC 3339.
   */
  created: string;
  /**
   * When it was superseded, in RFC 3339.
   */
  superseded: string | null;
}

/**
 * The keys that verify service account tokens.
 */
export interface TokenKeyList {
  /**
   * By server.
   */
  keys: TokenKey[];
}

/**
 * Whether a key still signs tokens.
 */
export type TokenKeyState = "Signing" | "Superseded" | "ServerRemoved";

/**
 * The join tokens that have not expired.
 */
export interface TokenList {
  /**
   * In the order of their ids.
   */
  tokens: TokenInfo[];
}

/**
 * A reusable join token to create.
 */
export interface TokenRequest {
  /**
   * The machines that it admits.
   */
  role: TokenRole;
  /**
   * Its lifetime, at most 30 days. The default is a day.
   */
  ttlSeconds?: number | null;
}

/**
 * The machines that a token admits. The log stores these names.
 */
export type TokenRole =
  /**
   * Servers, which receive the CA's key.
   */
  | "server"
  /**
   * Nodes.
   */
  | "agent";

/**
 * How the scheduler filtered and scored the nodes for a pod.
 */
export interface Trace {
  /**
   * The number of nodes.
   */
  nodes: number;
  /**
   * The number of nodes that passed all filters.
   */
  feasible: number;
  /**
   * The other nodes, by reason.
   */
  rejections: Rejection[];
  /**
   * The number of further reasons.
   */
  omittedRejections: number;
  /**
   * The weight of each scoring plugin.
   */
  weights: {
    [k: string]: number;
  };
  /**
   * The best nodes, best first.
   */
  candidates: Candidate[];
}

/**
 * A transfer of leadership.
 */
export interface TransferRequest {
  /**
   * The new leader's name or id. The default is the most up-to-date voter.
   */
  to?: string | null;
}

/**
 * The change that woke a controller.
 */
export interface Trigger {
  /**
   * The event's last revision, which identifies it.
   */
  revision?: number;
  /**
   * The revision of its first change that the caller may read.
   */
  first?: number;
  /**
   * By the log's clock, in RFC 3339 with milliseconds.
   */
  time?: string;
  /**
   * The Audit-Id of its request.
   */
  id?: string;
  /**
   * Its author.
   */
  actor?: Actor;
  /**
   * The operation, such as `Create`, `Scale` or `Bind`.
   */
  intent?: string;
  /**
   * The operation with its details, for people.
   */
  intentText?: string;
  /**
   * The events that led to it.
   */
  cause?: Cause;
  /**
   * Its effect, for people.
   */
  happened?: string;
  /**
   * Present if it is part of a restore.
   */
  restore?: RestoreLink | null;
  /**
   * In a mirror: the `resourceVersion` of the change in the source.
   */
  sourceVersion?: string | null;
  /**
   * When it happened, for an access, and in a mirror for a change that was recorded late.
   */
  sourceTime?: SourceTime | null;
  /**
   * The kubectl command that made the request.
   */
  command?: ClientCommand | null;
  /**
   * The revision of the change.
   */
  changeRevision: number;
  /**
   * The changed object.
   */
  key?: Key | null;
  /**
   * The caller may not read the event.
   */
  forbidden?: boolean;
}

/**
 * The changes to undo. Exactly one of `revision`, `id`, `since` and `release` is required.
 */
export interface UndoSelection {
  /**
   * The event that has this revision.
   */
  revision?: number | null;
  /**
   * With `revision`: further events.
   */
  revisions?: number[];
  /**
   * The events of the request or restore that has this Audit-Id, or of the kubectl command that has this id.
   */
  id?: string | null;
  /**
   * With `since`: only this user's changes.
   */
  user?: string | null;
  /**
   * The changes from this revision or RFC 3339 time on.
   */
  since?: string | null;
  /**
   * With `since`: the last revision or time. With `release`: the last revision.
   */
  until?: string | null;
  /**
   * With `since`: only this kind or object.
   */
  target?: RestoreTarget | null;
  /**
   * With `since`: only changes with one of these verbs.
   */
  verbs?: string[];
  /**
   * With `since`: only objects with these labels before or after the change.
   */
  labelSelector?: string | null;
  /**
   * With `since`: only the changes that touch this field. Each is undone whole.
   */
  field?: string | null;
  /**
   * Helm's last operation on this release, in the request's namespace.
   */
  release?: string | null;
  /**
   * Undoes what has no conflict. Otherwise a conflict stops the whole undo.
   */
  skipConflicts?: boolean;
  /**
   * Gives all that has a conflict its earlier value.
   */
  revertConflicts?: boolean;
  /**
   * With `revision`: reverts only these fields, named as in a diff's `path`.
   */
  onlyFields?: string[];
}

/**
 * Something that an answer leaves out, or may.
 */
export interface Unseen {
  /**
   * Why.
   */
  reason: UnseenReason;
  /**
   * For people, such as `secrets`.
   */
  what: string;
}

/**
 * Why something was not seen.
 */
export type UnseenReason = "rights" | "limit" | "gap" | "scope" | "pruned" | "unrecorded" | "unknown" | "outside";

/**
 * A member's part in an upgrade.
 */
export interface UpgradeServer {
  /**
   * Its name.
   */
  name: string;
  /**
   * The highest format level that it reads. Null if it did not answer.
   */
  supportedLevel: number | null;
  /**
   * Whether it runs with `--manual-upgrade`.
   */
  manualUpgrade: boolean;
  /**
   * The program's version. Absent if unknown, as for a server before 0.3.
   */
  version?: string | null;
  /**
   * The commit that the program was built from, or `unknown` for a build without git. Absent if the version is.
   */
  commit?: string | null;
}

/**
 * The format level, and what each member supports. A server answers without a leader too.
 */
export interface UpgradeStatus {
  /**
   * The format level.
   */
  level: number;
  /**
   * Whether `--manual-upgrade` on a member that answered keeps the level from rising by itself.
   */
  held: boolean;
  /**
   * The members, learners included.
   */
  servers: UpgradeServer[];
}

/**
 * The backup that a client has read.
 */
export interface UploadSource {
  /**
   * Its location.
   */
  url: string;
  /**
   * The id of the cluster that wrote it.
   */
  cluster: string;
}

/**
 * An object from a backup.
 */
export interface UploadedObject {
  /**
   * Such as `apps/deployments`.
   */
  resource: string;
  /**
   * The object as it was stored.
   */
  object: unknown;
}

/**
 * What takes the space of retained history. Each list has the largest shares first.
 */
export interface UsageReport {
  /**
   * The oldest retained revision.
   */
  from: number;
  /**
   * The newest revision.
   */
  to: number;
  /**
   * Whether the figures are extrapolated from a sample of the events.
   */
  sampled: boolean;
  /**
   * The total, including the shares that are not listed.
   */
  bytes: number;
  /**
   * By resource. Events that change no object have an empty name.
   */
  resources: UsageShare[];
  /**
   * By namespace. All that is in none has an empty name.
   */
  namespaces: UsageShare[];
  /**
   * By writer, named `user/NAME`, `controller/NAME`, `node/NAME` or `server/NAME`.
   */
  writers: UsageShare[];
}

/**
 * A part of history.
 */
export interface UsageShare {
  /**
   * The resource, namespace or writer.
   */
  name: string;
  /**
   * The space that its changes take.
   */
  bytes: number;
  /**
   * The number of its changes.
   */
  changes: number;
}

/**
 * The result of a server's check of its history.
 */
export interface Verification {
  /**
   * Whether all digests are correct.
   */
  ok: boolean;
  /**
   * On success, if it continued from a checkpoint: that revision. The events up to it were not checked.
   */
  after?: number | null;
  /**
   * On success: the number of checked events.
   */
  events?: number | null;
  /**
   * On success: the number of checked object versions.
   */
  versions?: number | null;
  /**
   * The last revision, or the faulty one. Null if the store could not be read.
   */
  revision: number | null;
  /**
   * On success: the digest at that revision.
   */
  digest?: string | null;
  /**
   * On failure: the fault.
   */
  what?: string | null;
}

/**
 * A line of a verification.
 */
export type VerifyLine =
  | Verification
  /**
   * How far the check has come.
   */
  | {
      /**
       * The last checked revision.
       */
      revision: number;
      /**
       * The revision at which the check ends.
       */
      of: number;
    };

/**
 * A voting server.
 */
export interface Voter {
  /**
   * Its name.
   */
  name: string;
  /**
   * Its `https://host:port`.
   */
  url: string;
}

/**
 * Something that an object waits for.
 */
export interface WaitReason {
  /**
   * The controller or agent that reports it.
   */
  actor: Actor | null;
  /**
   * A name such as `Finalizers`.
   */
  reason: string;
  /**
   * The details, for people.
   */
  message: string;
}

/**
 * An object that an event has changed, or a dependant that is worse off since.
 */
export interface Watched {
  /**
   * The object.
   */
  key: Key;
  /**
   * Its health.
   */
  state: HealthState;
  /**
   * The event has changed it.
   */
  changed: boolean;
  /**
   * Null if it has none.
   */
  symptom: string | null;
  /**
   * Its fault is a wait for a node, a volume, an image or a missing object. Absent before 0.6.
   */
  waits?: boolean;
  /**
   * When one of its containers last ended, if that was after the event and is its fault. In RFC 3339. Absent before 0.6.
   */
  lastCrash?: string | null;
}

/**
 * A change that a decision proposed. Only a decision's first writes have their content.
 */
export interface Write {
  /**
   * The object.
   */
  key: Key;
  /**
   * The kind of write.
   */
  operation: WriteOperation;
  /**
   * A new object.
   */
  object?: unknown;
  /**
   * The changes to an existing object.
   */
  diff?: FieldChange[] | null;
}

/**
 * The kind of a controller's write. `record` writes a Kubernetes Event.
 */
export type WriteOperation = "create" | "update" | "status" | "scale" | "bind" | "finalize" | "delete" | "record";
