// Responses of the API, as far as the page uses them. Only the type check reads this file.

export interface Member {
  name: string;
  role: string;
  address: string;
  healthy: boolean;
  lag: number;
  program_version: string;
  settings: string;
}

export interface Cluster {
  cluster_id: string;
  engine: string;
  leader: string | null;
  leader_address: string | null;
  not_ready: string | null;
  term: number;
  commit_index: number;
  applied_index: number;
  failure_tolerance: number;
  stalled_ms: number;
  data_version: number;
  upgrade: string | null;
  settings: string;
  open_addresses: string[];
  members: Member[];
  foreign_replicas: { name: string; address: string; cluster_id: string }[];
}

export interface Stats {
  total_nodes: number;
  active_nodes: number;
  removed_nodes: number;
  total_storage_capacity: number;
  total_storage_used: number;
  total_files: number;
  total_chunks: number;
  timestamp: number;
}

export interface NodeRecord {
  node_id: string;
  addresses: string[];
  storage_capacity: number;
  capabilities: Record<string, string>;
  status: string;
  registered_at: string;
  last_heartbeat: string | null;
  stats: {
    storage_used: number;
    storage_available: number;
    chunks_stored: number;
    bandwidth_up: number;
    bandwidth_down: number;
    cpu_usage: number;
    memory_usage: number;
    uptime_seconds: number;
  } | null;
  drained?: boolean;
  held_until?: string;
  returns?: number;
  removed: boolean;
}

export interface Pass {
  took_seconds: number;
  ended: string;
  chunks: number;
  by_copies: Record<string, number>;
  waiting: Record<string, { chunks: number; bytes: number; oldest_seconds: number | null }>;
  awaiting_nodes: number;
  without_source: number;
  unconfirmed: number;
}

export interface Repair {
  brake: { since: string; silent: string[]; of: number; domains: string[] } | null;
  report: {
    last_pass: Pass | null;
    running_pass: { seconds: number; chunks: number } | null;
    rebalancing: boolean;
  } | null;
}

export interface Deletions {
  waiting: { chunks: number; bytes: number };
  kept: { chunks: number; bytes: number };
  unconfirmed_nodes: string[];
}

export interface Drain {
  node_id: string;
  status: string;
  progress_percent: number;
  copies_left: number;
  bytes_left: number;
  copies_at_start: number;
  since: string;
  eta_seconds: number | null;
  then: string;
  drained: boolean;
  drained_at: string | null;
  chunks: { chunk_id: string; reason: string }[];
}

export interface Change {
  index: number;
  at: string;
  kind: string;
  change: string;
  node_id?: string;
  file_id?: string;
  chunk_id?: string;
  task_id?: string;
  status?: string;
  previous_status?: string;
  reason?: string;
  name?: string;
  size?: number;
  chunk_count?: number;
  replicas?: { node_id: string; state: string }[];
  task_type?: string;
  attempt?: number;
  term?: number;
  voters?: string[];
  learners?: string[];
}

export interface Task {
  id: string;
  type: string;
  chunk_id: string;
  node_id: string;
  state: string;
  class: string;
  reason: string;
  attempt: number;
  deadline: string | number | null;
}

export interface Why {
  summary: string;
  kind: string;
  id: string;
  obstacles: string[];
  chunk?: {
    size: number;
    created_at: string;
    home: string | null;
    sharers: number;
    replicas: { node_id: string; state: string; node_status: string | null; counts: string }[];
    copies_wanted: number;
    copies_sure: number;
    copies_missing: number;
    class: string | null;
    lacking_since: string | null;
    waits_until: string | null;
  };
  node?: {
    status: string;
    wanted: string;
    observed: string;
    silent_since: string | null;
    last_heard: string | null;
    held_until: string | null;
    returns: number | null;
    used_percent: number;
    copies: number;
    bytes: number;
    not_for_new_chunks: string | null;
    not_for_repair: string | null;
    drain: Drain | null;
  };
  tasks: Task[];
  events: Change[];
  events_after: number;
}

export interface FileInfo {
  file_id: string;
  file_name: string;
  file_size: number;
  file_hash: string;
  owner_node_id: string;
  created_at: number;
  chunks: { chunk_id: string; size: number; index: number; replication_count: number }[];
}

/** What a details panel shows. */
export interface Subject {
  kind: string;
  id: string;
}
