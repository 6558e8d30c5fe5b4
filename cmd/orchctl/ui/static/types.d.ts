// The parts of the JSON of agent/api and of the dashboard's server that the pages read.

interface VNode { tag: string; props: Record<string, any>; children: Child[] }
type Child = VNode | string | number | boolean | null | undefined | Child[];
type Tone = 'good' | 'warn' | 'bad' | 'info' | 'idle';

interface Snapshot {
  version: number; node: string; age_ms: number; stale: boolean; denied: boolean;
  error?: { code: string; message: string };
  user: string; role: string; actions: string[]; data?: Cluster;
}
interface Cluster {
  status: Status; containers: Container[]; services: Record<string, ServiceSettings | undefined>;
  last_event: number; stats: Stats | null; stats_error?: string;
  /** The only projects that the user sees, if the user is scoped. */
  projects?: string[];
}
interface Status {
  cluster_id: string; leader: string; term: number; services: Service[]; nodes: NodeInfo[]; notes?: string[];
  pending: { what: string; reason: string; due_in_ms: number }[];
  impaired: { what: string; reason: string; since?: string; meaning: string; subject?: string; expected?: boolean }[];
  votes: { all: number; able: number; may_lose: number };
  upgrade: { level: number; to: number; waits: string[] | null };
}
interface Service {
  name: string; hosts?: string[]; inside?: boolean; desired: number; healthy: number; min: number; max: number;
  requests_in_window: number; scale_reason: string; completed?: boolean;
  unpassed_check?: { containers: number; overdue?: boolean; reason: string };
  rollout?: { revision: number; outcome: string; reason: string; runs: number };
  ports?: { public: number; container: number }[];
  state: string; cause: string;
  failing?: RequestAlert; slow?: RequestAlert; planned?: string;
  /** The autoscaler's decision in a sentence. It is absent for a fixed count. */
  scaling?: string;
}
interface RequestAlert { since: string; reason: string; advice: string }
interface ServiceSettings {
  stopped?: boolean; removing?: boolean; manual?: number; revision: number; image: string; project?: string; preview?: boolean;
  scale: { window?: string; requests_per_container?: number; workers?: number; in_flight?: number; cpu?: number };
}
interface Container {
  service: string; number: number; node: string; addr: string; status: boolean; turn: number; generation: number;
  phase: string; image: string; reason: string; code?: string; degraded?: boolean; ready?: boolean;
  state?: string; restarts?: number; exact_turn?: boolean;
}
interface NodeInfo {
  id: string; addr: string; role: string; status: string; version: string; applied_index: number;
  labels?: Record<string, string>; data?: string; blocked?: string; drained?: boolean;
}

interface Traffic { request_rate: number; error_rate: number; p50_ms?: number; p95_ms?: number; p99_ms?: number }
interface Usage {
  cpu: number; memory_bytes: number; disk_bytes?: number; peak_memory_bytes?: number; memory_limit_bytes?: number;
}
interface Figures {
  traffic?: Traffic; usage?: Usage; replicas?: { healthy: number; desired: number }; restarts?: number;
  in_flight?: number;
}
interface NodeStats extends Figures { id: string; capacity?: Usage; targets?: Record<string, number> }
interface MissingNode { node: string; reason: string }
interface Stats {
  at: string; cluster: Figures; services: (Figures & { name: string })[]; nodes: NodeStats[]; missing: MissingNode[] | null;
  containers: { service: string; number: number; request_rate: number; recent_requests?: number; usage?: Usage }[];
}
interface Point extends Figures { at: string; nodes?: number }
interface StatsHistory { step_ms: number; points: Point[]; missing: MissingNode[] | null }
interface RequestGroup {
  method: string; path: string; status: number; count: number; median_ms: number; worst_ms: number; last: string;
  reason?: string; refusal?: boolean; host?: string; last_id?: string; last_client?: string;
}
interface RequestReport { count: number; groups: RequestGroup[]; notices: { notice: string; line: string }[] }
interface ClientEntry { name: string; requests: number; refused: number; request_share: number; time_share: number }
interface ClientRanking { top: ClientEntry[]; estimated: boolean }
interface ClientReport {
  requests: number; refused: number; time_ms: number; agents: ClientRanking; networks: ClientRanking;
  behind_proxy: boolean; advice?: string; missing: MissingNode[];
}

interface ClusterEvent {
  index: number; at: string; kind: string; service: string; number: number; node: string; reason: string; by?: string;
  code?: string;
}
interface Change { service?: string; key: string; from: string; to: string }
interface Revision {
  revision: number; image: string; at: string; by: string; why: string; from: number;
  outcome: string; reason: string; changes: Change[] | null; lost?: boolean;
}
interface Deployment {
  number: number; at: string; by: string; command: string; why: string; commit?: string; to?: number;
  revisions: Record<string, number>; dropped?: string[]; outcome: string; reason?: string; migrated: boolean;
  checkpoint?: { name: string; status: string }; no_checkpoint?: boolean; progress?: string; data_advice?: string;
  subject?: string; checkpoint_lacks?: string; volumes?: string[]; undo?: string; open?: string;
  way_back: WayBack; rolled_back_by?: number; changes?: string[];
}
interface WayBack {
  summary: string; code: boolean; current?: boolean; data: boolean; partial?: boolean; volumes?: string[];
  checkpoint?: string; undo?: boolean; after_new_image?: boolean;
}
interface Project {
  name: string; services: { name: string }[]; volumes: { name: string }[];
  preview_of?: string; rehearsal?: boolean; opened_backup?: boolean;
}
interface ProjectPreview {
  name: string; parent: string; project: string; state: string; cause?: string; expires: string;
  urls?: Record<string, string>;
}
interface Variable {
  name: string; service: string; by: string; at: string; project?: string; absent?: boolean;
  attachment?: { database: string };
}
interface NextCheckpoint {
  whole: boolean; volumes: string[] | null; failure?: string; lacks?: string[]; limits: string;
  slow_pauses?: Record<string, string>;
}
interface CrashLog { number: number; generation: number; node: string; ended: string; how: string; text: string }
interface Setting { key: string; lines: string[] }
interface LogLine { at?: string; service?: string; number?: number; before?: boolean; job?: string; notice?: boolean; kind?: string; line: string }

interface BackupStage { age_seconds: number | null; node?: string; overdue: boolean; failure?: string }
interface Volume {
  name: string; scope: string; node: string; size: number | null; users: string[] | null; status: string; message: string;
  protection?: { copy?: BackupStage; backup?: BackupStage; verification?: BackupStage };
}
interface VolumeBackups {
  standby?: { node: string; time: string; size: number; dump: boolean }; repository?: string; error?: string;
  backups: { id: string; time: string; size: number; dump: boolean; current: boolean }[] | null;
}
interface JobRun { id: number; node: string; status: string; reason?: string; request?: string; started: string; duration_ms?: number }
interface Job {
  service: string; name: string; schedule: string; timezone: string;
  stopped?: boolean; suspended?: boolean; next?: string; request?: string; runs: JobRun[] | null;
}
interface Certificate { names: string[]; own?: boolean; issuer?: string; until?: string; state: string; reason?: string; next?: string }
interface Certificates { acme?: { directory: string }; certificates: Certificate[] | null }

interface Action {
  action: string; service?: string; node?: string; volume?: string; job?: string; count?: number; revision?: number;
  project?: string; deployment?: number; variable?: string; services?: string[];
}
interface Preview {
  id: string; title: string; command: string; effects: string[]; warnings: string[]; changes: Change[]; label?: string;
}
interface StartedRollback { deployment: number; cancels?: boolean; gaps?: string }
