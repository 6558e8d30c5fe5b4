package fsm

import "reflect"

// Kind identifies a command in the log. Numbers are assigned manually and are never changed or
// reused, because the logs of every release must stay readable.
type Kind uint8

// The command table.
const (
	KindInitCluster   Kind = 1
	KindPutNode       Kind = 2
	KindSetNodeStatus Kind = 3
	KindRemoveNode    Kind = 4
	KindPutService    Kind = 5
	KindRemoveService Kind = 6
	KindManualScale   Kind = 7
	KindDecide        Kind = 8
	KindPlace         Kind = 9
	KindSetStatus     Kind = 10
	KindRelaunch      Kind = 11
	KindBackOff       Kind = 12
	KindDrain         Kind = 13
	KindStop          Kind = 14
	KindForget        Kind = 15
	KindObserve       Kind = 16
	KindTakeTurns     Kind = 17
	KindNote          Kind = 18
	KindSetLevel      Kind = 19

	// Rollouts and moves use 20 to 29.
	KindRenew       Kind = 20
	KindRollBack    Kind = 21
	KindEndRollout  Kind = 22
	KindDrainNode   Kind = 23
	KindLabelNode   Kind = 24
	KindBeginTask   Kind = 25
	KindEndTask     Kind = 26
	KindStopService Kind = 27
	KindTimeOutTask Kind = 28

	KindReportResponses Kind = 29

	// Authentication uses 30 to 39.
	KindAdmit         Kind = 30
	KindPutToken      Kind = 31
	KindGrant         Kind = 32
	KindRevoke        Kind = 33
	KindAddAuthority  Kind = 34
	KindSetSigner     Kind = 35
	KindDropAuthority Kind = 36
	KindSetGossipKeys Kind = 37

	// Images use 40 to 44.
	KindKeepImage      Kind = 40
	KindHaveImage      Kind = 41
	KindPutRegistry    Kind = 42
	KindRemoveRegistry Kind = 43
	KindDropImage      Kind = 44

	// Node addresses use 45 to 49.
	KindMoveNodes Kind = 45

	// Certificates use 50 to 59.
	KindSetACME            Kind = 50
	KindPutCertificate     Kind = 51
	KindRequestCertificate Kind = 52
	KindRemoveCertificate  Kind = 53
	KindBeginOrder         Kind = 54
	KindEndOrder           Kind = 55

	// Volumes use 60 to 79.
	KindReportVolumes Kind = 60
	KindShareVolumes  Kind = 61
	KindRemoveVolume  Kind = 62
	KindExpectVolume  Kind = 63
	KindImportVolume  Kind = 64
	KindMoveVolume    Kind = 65
	KindReportMove    Kind = 66
	KindFreezeMove    Kind = 67
	KindFinishMove    Kind = 68
	KindAbortMove     Kind = 69
	KindCountVolumes  Kind = 70
	KindAcceptVolume  Kind = 71

	// Node resources use 80 to 89.
	KindReportMemory Kind = 80

	// Jobs use 90 to 99.
	KindScheduleJob Kind = 90
	KindRequestJob  Kind = 91
	KindBeginJob    Kind = 92
	KindClaimJob    Kind = 93
	KindEndJob      Kind = 94

	// Reboots use 190 to 199.
	KindBeginReboot   Kind = 190
	KindAdvanceReboot Kind = 191
	KindStopReboot    Kind = 192

	// Readiness uses 155 to 159.
	KindSetReadiness     Kind = 155
	KindReportTrial      Kind = 156
	KindReportFailing    Kind = 157
	KindMarkUnhealthy    Kind = 158
	KindRestartUnhealthy Kind = 159
	KindRecordReach      Kind = 164

	// Standby copies use 100 to 109.
	KindRequestStandby Kind = 100
	KindBeginStandby   Kind = 101
	KindReportStandby  Kind = 102
	KindFreezeStandby  Kind = 103
	KindConfirmStandby Kind = 104
	KindFinishStandby  Kind = 105
	KindAbortStandby   Kind = 106
	KindObserveStandby Kind = 107
	KindDropStandby    Kind = 108

	// Their checks also use 125 to 129.
	KindRequestStandbyCheck Kind = 109
	KindReportStandbyDamage Kind = 125
	KindEndStandbyCheck     Kind = 126

	// The backup repository uses 110 to 119.
	KindSetBackupRepository Kind = 110
	KindReportBackup        Kind = 111
	KindReportPrune         Kind = 112

	// Restores use 120 to 124.
	KindBeginRestore  Kind = 120
	KindReportRestore Kind = 121
	KindFreezeRestore Kind = 122
	KindFinishRestore Kind = 123
	KindAbortRestore  Kind = 124

	// Verifications of backups use 130 to 139.
	KindRequestVerification Kind = 130
	KindBeginVerification   Kind = 131
	KindEndVerification     Kind = 132
	KindScheduleReadBack    Kind = 133
	KindBeginReadBack       Kind = 134
	KindEndReadBack         Kind = 135
	KindSuspectBackup       Kind = 136
	KindLoseCheckpoint      Kind = 137

	// Leases of volumes use 140 to 144.
	KindConfirmLease Kind = 140

	// Batches of turns use 165 and 166.
	KindTakeTurnBatch Kind = 165

	// Workers use 167 to 169.
	KindReportListening Kind = 167
	KindPauseWorker     Kind = 168

	// Certificates in containers use 194.
	KindReportCertificateChange Kind = 194

	// Called ports use 195.
	KindReportCall Kind = 195

	// The VOLUMEs of images use 197.
	KindReportImageData Kind = 197

	// Impaired nodes use 175 to 179.
	KindSetNodeImpaired Kind = 175
	KindSkipStop        Kind = 176

	// Notifications use 160 to 163.
	KindAddNotifyTarget    Kind = 160
	KindRemoveNotifyTarget Kind = 161
	KindUpdateAlerts       Kind = 162
	KindReportDelivery     Kind = 163

	// WireGuard uses 170 to 174.
	KindSetWireGuard    Kind = 170
	KindReportWireGuard Kind = 171

	// Projects use 180 to 189.
	KindPutProject    Kind = 180
	KindRemoveProject Kind = 181
	KindDefineNames   Kind = 182

	KindDropKeptEnv    Kind = 183
	KindRestoreKeptEnv Kind = 184

	KindRestoreOpenedBackup Kind = 185

	KindAdoptProject Kind = 186

	KindSetDNSLogin     Kind = 200
	KindSetDNSAddresses Kind = 201
	KindReportDNS       Kind = 202

	// Previews use 210 to 214.
	KindPutPreview    Kind = 210
	KindRemovePreview Kind = 211
	KindPurgePreview  Kind = 212

	// Their sleep uses 215 to 219.
	KindUsePreview     Kind = 215
	KindSleepPreview   Kind = 216
	KindSetPreviewRoom Kind = 217

	// Their data use 220 to 229.
	KindCopyPreviewData  Kind = 220
	KindBeginPreviewCopy Kind = 221

	// The locks of apply use 230 to 234.
	KindLockProject   Kind = 230
	KindUnlockProject Kind = 231

	// The API on port 443 uses 235 to 239.
	KindSetPublicAPI Kind = 235

	// Exports and their restore use 240 to 249.
	KindRequestExport      Kind = 240
	KindReportExport       Kind = 241
	KindSetClusterRestore  Kind = 242
	KindRestoreProject     Kind = 243
	KindRestoreCertificate Kind = 244

	// The comparison of states uses 250 to 252.
	KindCompareStates Kind = 250

	// Checkpoints and other deployments of projects use 145 to 154.
	KindBeginCheckpoint     Kind = 145
	KindCancelCheckpoint    Kind = 146
	KindReportCheckpoint    Kind = 147
	KindRollBackProject     Kind = 148
	KindBeginDataRollback   Kind = 149
	KindAdvanceDataRollback Kind = 150
	KindSetEnv              Kind = 151
	KindSetAtomicDeadline   Kind = 152
	KindFinishAtomic        Kind = 153
)

// commandFormat describes how one kind of command is stored in the log, and when it is refused.
type commandFormat struct {
	// version is the version byte that this release writes, and the highest that it reads. Each
	// kind has its own, so an older node keeps running until it meets a changed command.
	version byte
	decode  func(body []byte) (Command, error)
	leveled []leveledField // the fields added after level 1
	// inRollback is what becomes of the command during a rollback with data.
	inRollback rollbackRule
}

func formatOf[C Command](version byte, inRollback rollbackRule) commandFormat {
	return commandFormat{version, decodeAs[C], leveledFields(reflect.TypeFor[C]()), inRollback}
}

// formats is the table of commands. Entries are never removed. A command that is missing here or
// has a higher version was written by a newer release; a node stops when it reads one, because
// guessing would make it diverge. The comment beside a conditional command says when a rollback allows it.
var formats = [256]commandFormat{
	KindInitCluster:   formatOf[InitCluster](1, allowedInRollback),
	KindPutNode:       formatOf[PutNode](1, allowedInRollback),
	KindSetNodeStatus: formatOf[SetNodeStatus](1, allowedInRollback),
	KindRemoveNode:    formatOf[RemoveNode](1, allowedInRollback),
	KindPutService:    formatOf[PutService](1, refusedInRollback),
	KindRemoveService: formatOf[RemoveService](1, refusedInRollback),
	KindManualScale:   formatOf[ManualScale](1, allowedInRollback),
	KindDecide:        formatOf[Decide](1, allowedInRollback),
	KindPlace:         formatOf[Place](1, allowedInRollback),
	KindSetStatus:     formatOf[SetStatus](1, allowedInRollback),
	KindRelaunch:      formatOf[Relaunch](1, allowedInRollback),
	KindBackOff:       formatOf[BackOff](1, allowedInRollback),
	KindDrain:         formatOf[Drain](1, allowedInRollback),
	KindStop:          formatOf[Stop](1, allowedInRollback),
	KindForget:        formatOf[Forget](1, allowedInRollback),
	KindObserve:       formatOf[Observe](1, allowedInRollback),
	KindTakeTurns:     formatOf[TakeTurns](1, allowedInRollback),
	KindNote:          formatOf[Note](1, allowedInRollback),
	KindSetLevel:      formatOf[SetLevel](1, allowedInRollback),

	KindRenew:       formatOf[Renew](1, allowedInRollback),
	KindRollBack:    formatOf[RollBack](1, conditionalInRollback), // if automatic
	KindEndRollout:  formatOf[EndRollout](1, allowedInRollback),
	KindDrainNode:   formatOf[DrainNode](1, allowedInRollback),
	KindLabelNode:   formatOf[LabelNode](1, allowedInRollback),
	KindBeginTask:   formatOf[BeginTask](1, allowedInRollback),
	KindEndTask:     formatOf[EndTask](1, allowedInRollback),
	KindStopService: formatOf[StopService](1, conditionalInRollback), // as one of its steps
	KindTimeOutTask: formatOf[TimeOutTask](1, allowedInRollback),

	KindTakeTurnBatch: formatOf[TakeTurnBatch](1, allowedInRollback),

	KindReportResponses: formatOf[ReportResponses](1, allowedInRollback),

	KindAdmit:         formatOf[Admit](1, allowedInRollback),
	KindPutToken:      formatOf[PutToken](1, allowedInRollback),
	KindGrant:         formatOf[Grant](1, allowedInRollback),
	KindRevoke:        formatOf[Revoke](1, allowedInRollback),
	KindAddAuthority:  formatOf[AddAuthority](1, allowedInRollback),
	KindSetSigner:     formatOf[SetSigner](1, allowedInRollback),
	KindDropAuthority: formatOf[DropAuthority](1, allowedInRollback),
	KindSetGossipKeys: formatOf[SetGossipKeys](1, allowedInRollback),

	KindKeepImage:      formatOf[KeepImage](1, allowedInRollback),
	KindHaveImage:      formatOf[HaveImage](1, allowedInRollback),
	KindPutRegistry:    formatOf[PutRegistry](1, allowedInRollback),
	KindRemoveRegistry: formatOf[RemoveRegistry](1, allowedInRollback),
	KindDropImage:      formatOf[DropImage](1, allowedInRollback),

	KindSetACME:            formatOf[SetACME](1, allowedInRollback),
	KindPutCertificate:     formatOf[PutCertificate](1, allowedInRollback),
	KindRequestCertificate: formatOf[RequestCertificate](1, allowedInRollback),
	KindRemoveCertificate:  formatOf[RemoveCertificate](1, allowedInRollback),
	KindBeginOrder:         formatOf[BeginOrder](1, allowedInRollback),
	KindEndOrder:           formatOf[EndOrder](1, allowedInRollback),

	KindReportVolumes: formatOf[ReportVolumes](1, allowedInRollback),
	KindShareVolumes:  formatOf[ShareVolumes](1, allowedInRollback),
	KindRemoveVolume:  formatOf[RemoveVolume](1, allowedInRollback),
	KindExpectVolume:  formatOf[ExpectVolume](1, allowedInRollback),
	KindImportVolume:  formatOf[ImportVolume](1, conditionalInRollback), // other volumes
	KindMoveVolume:    formatOf[MoveVolume](1, allowedInRollback),
	KindReportMove:    formatOf[ReportMove](1, allowedInRollback),
	KindFreezeMove:    formatOf[FreezeMove](1, allowedInRollback),
	KindFinishMove:    formatOf[FinishMove](1, allowedInRollback),
	KindAbortMove:     formatOf[AbortMove](1, allowedInRollback),
	KindCountVolumes:  formatOf[CountVolumes](1, allowedInRollback),
	KindAcceptVolume:  formatOf[AcceptVolume](1, conditionalInRollback), // other volumes

	KindMoveNodes: formatOf[MoveNodes](1, allowedInRollback),

	KindReportMemory: formatOf[ReportMemory](1, allowedInRollback),

	KindScheduleJob: formatOf[ScheduleJob](1, allowedInRollback),
	KindRequestJob:  formatOf[RequestJob](1, allowedInRollback),
	KindBeginJob:    formatOf[BeginJob](1, allowedInRollback),
	KindClaimJob:    formatOf[ClaimJob](1, allowedInRollback),
	KindEndJob:      formatOf[EndJob](1, allowedInRollback),

	KindSetReadiness:     formatOf[SetReadiness](1, allowedInRollback),
	KindReportTrial:      formatOf[ReportTrial](1, allowedInRollback),
	KindReportFailing:    formatOf[ReportFailing](1, allowedInRollback),
	KindMarkUnhealthy:    formatOf[MarkUnhealthy](1, allowedInRollback),
	KindRestartUnhealthy: formatOf[RestartUnhealthy](1, allowedInRollback),
	KindRecordReach:      formatOf[RecordReach](1, allowedInRollback),

	KindReportListening: formatOf[ReportListening](1, allowedInRollback),
	KindPauseWorker:     formatOf[PauseWorker](1, allowedInRollback),

	KindReportCall: formatOf[ReportCall](1, allowedInRollback),

	KindReportImageData: formatOf[ReportImageData](1, allowedInRollback),

	KindReportCertificateChange: formatOf[ReportCertificateChange](1, allowedInRollback),

	KindSetNodeImpaired: formatOf[SetNodeImpaired](1, allowedInRollback),
	KindSkipStop:        formatOf[SkipStop](1, allowedInRollback),

	KindRequestStandby: formatOf[RequestStandby](1, allowedInRollback),
	KindBeginStandby:   formatOf[BeginStandby](1, allowedInRollback),
	KindReportStandby:  formatOf[ReportStandby](1, allowedInRollback),
	KindFreezeStandby:  formatOf[FreezeStandby](1, allowedInRollback),
	KindConfirmStandby: formatOf[ConfirmStandby](1, allowedInRollback),
	KindFinishStandby:  formatOf[FinishStandby](1, allowedInRollback),
	KindAbortStandby:   formatOf[AbortStandby](1, allowedInRollback),
	KindObserveStandby: formatOf[ObserveStandby](1, allowedInRollback),
	KindDropStandby:    formatOf[DropStandby](1, allowedInRollback),

	KindRequestStandbyCheck: formatOf[RequestStandbyCheck](1, allowedInRollback),
	KindReportStandbyDamage: formatOf[ReportStandbyDamage](1, allowedInRollback),
	KindEndStandbyCheck:     formatOf[EndStandbyCheck](1, allowedInRollback),

	KindCopyPreviewData:  formatOf[CopyPreviewData](1, allowedInRollback),
	KindBeginPreviewCopy: formatOf[BeginPreviewCopy](1, allowedInRollback),

	KindSetBackupRepository: formatOf[SetBackupRepository](1, allowedInRollback),
	KindReportBackup:        formatOf[ReportBackup](1, allowedInRollback),
	KindReportPrune:         formatOf[ReportPrune](1, allowedInRollback),

	KindRequestExport:      formatOf[RequestExport](1, allowedInRollback),
	KindReportExport:       formatOf[ReportExport](1, allowedInRollback),
	KindSetClusterRestore:  formatOf[SetClusterRestore](1, allowedInRollback),
	KindRestoreProject:     formatOf[RestoreProject](1, allowedInRollback),
	KindRestoreCertificate: formatOf[RestoreCertificate](1, allowedInRollback),

	KindRequestVerification: formatOf[RequestVerification](1, allowedInRollback),
	KindBeginVerification:   formatOf[BeginVerification](1, allowedInRollback),
	KindEndVerification:     formatOf[EndVerification](1, allowedInRollback),
	KindScheduleReadBack:    formatOf[ScheduleReadBack](1, allowedInRollback),
	KindBeginReadBack:       formatOf[BeginReadBack](1, allowedInRollback),
	KindEndReadBack:         formatOf[EndReadBack](1, allowedInRollback),
	KindSuspectBackup:       formatOf[SuspectBackup](1, allowedInRollback),

	KindConfirmLease: formatOf[ConfirmLease](1, allowedInRollback),

	KindBeginRestore:  formatOf[BeginRestore](1, conditionalInRollback), // its steps, automatic, other volumes
	KindReportRestore: formatOf[ReportRestore](1, allowedInRollback),
	KindFreezeRestore: formatOf[FreezeRestore](1, allowedInRollback),
	KindFinishRestore: formatOf[FinishRestore](1, allowedInRollback),
	KindAbortRestore:  formatOf[AbortRestore](1, allowedInRollback),

	KindAddNotifyTarget:    formatOf[AddNotifyTarget](1, allowedInRollback),
	KindRemoveNotifyTarget: formatOf[RemoveNotifyTarget](1, allowedInRollback),
	KindUpdateAlerts:       formatOf[UpdateAlerts](1, allowedInRollback),
	KindReportDelivery:     formatOf[ReportDelivery](1, allowedInRollback),

	KindBeginReboot:   formatOf[BeginReboot](1, allowedInRollback),
	KindAdvanceReboot: formatOf[AdvanceReboot](1, allowedInRollback),
	KindStopReboot:    formatOf[StopReboot](1, allowedInRollback),

	KindSetWireGuard:    formatOf[SetWireGuard](1, allowedInRollback),
	KindReportWireGuard: formatOf[ReportWireGuard](1, allowedInRollback),

	KindPutProject:    formatOf[PutProject](1, allowedInRollback),
	KindRemoveProject: formatOf[RemoveProject](1, allowedInRollback),
	KindDefineNames:   formatOf[DefineNames](1, allowedInRollback),
	KindAdoptProject:  formatOf[AdoptProject](1, allowedInRollback),

	KindDropKeptEnv:    formatOf[DropKeptEnv](1, allowedInRollback),
	KindRestoreKeptEnv: formatOf[RestoreKeptEnv](1, allowedInRollback),

	KindUsePreview:     formatOf[UsePreview](1, allowedInRollback),
	KindSleepPreview:   formatOf[SleepPreview](1, allowedInRollback),
	KindSetPreviewRoom: formatOf[SetPreviewRoom](1, allowedInRollback),

	KindLockProject:   formatOf[LockProject](1, allowedInRollback),
	KindUnlockProject: formatOf[UnlockProject](1, allowedInRollback),

	KindSetDNSLogin:     formatOf[SetDNSLogin](1, allowedInRollback),
	KindSetDNSAddresses: formatOf[SetDNSAddresses](1, allowedInRollback),
	KindReportDNS:       formatOf[ReportDNS](1, allowedInRollback),

	KindPutPreview:    formatOf[PutPreview](1, allowedInRollback),
	KindRemovePreview: formatOf[RemovePreview](1, allowedInRollback),
	KindPurgePreview:  formatOf[PurgePreview](1, allowedInRollback),

	KindRestoreOpenedBackup: formatOf[RestoreOpenedBackup](1, allowedInRollback),

	KindSetPublicAPI: formatOf[SetPublicAPI](1, allowedInRollback),

	KindCompareStates: formatOf[CompareStates](1, allowedInRollback),

	KindLoseCheckpoint:      formatOf[LoseCheckpoint](1, allowedInRollback),
	KindBeginCheckpoint:     formatOf[BeginCheckpoint](1, refusedInRollback),
	KindCancelCheckpoint:    formatOf[CancelCheckpoint](1, allowedInRollback),
	KindReportCheckpoint:    formatOf[ReportCheckpoint](1, allowedInRollback),
	KindRollBackProject:     formatOf[RollBackProject](1, refusedInRollback),
	KindBeginDataRollback:   formatOf[BeginDataRollback](1, conditionalInRollback), // a repeat or an undo
	KindAdvanceDataRollback: formatOf[AdvanceDataRollback](1, allowedInRollback),
	KindSetEnv:              formatOf[SetEnv](1, refusedInRollback),
	// During a rollback with data, the latest deployment is not atomic, so these two do nothing.
	KindSetAtomicDeadline: formatOf[SetAtomicDeadline](1, allowedInRollback),
	KindFinishAtomic:      formatOf[FinishAtomic](1, allowedInRollback),
}

// Command is one change of the state.
type Command interface {
	Kind() Kind
	apply(*draft) (any, error)
}

// authoredCommand is implemented by commands that a user can request.
type authoredCommand interface{ author() string }

// Author returns who requested a command, or "" for the cluster itself.
func Author(c Command) string {
	if a, ok := c.(authoredCommand); ok {
		return a.author()
	}
	return ""
}
