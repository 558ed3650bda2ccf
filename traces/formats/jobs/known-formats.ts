import type { ColumnMapping } from './columns.ts';
import { createSacctGpuReader, isSlurmStep, SACCT_GPU_COLUMNS } from './slurm.ts';

/** Describes how to read one published format of job table. */
export interface JobFormat {
  /** one-line description of the job log format, for help and error messages */
  readonly title: string;
  /**
   * The column that holds each job field, written as in --columns. If a field lists several
   * columns, the first one present in the file is used.
   */
  readonly columns: ColumnMapping;
  /** extra column names that a file's header must contain to be detected as this format */
  readonly telling?: readonly string[];
  /**
   * True if rows of this job log format may have empty fields. A job without a start or end time is
   * then counted in an import warning instead of causing an error.
   */
  readonly mayLack?: boolean;
  /** true if the format leaves the GPU count of a job without GPUs blank */
  readonly blankMeansNoGpu?: boolean;
  /**
   * True if a missing end means that a job outlived the log, and a missing submit time that it
   * began before the log. Such jobs are kept, and cut to the period that the log covers.
   */
  readonly hasOpenEnds?: boolean;
  /**
   * True if the format's numeric timestamps are read as seconds by default. Values large enough to
   * be Unix time in ms or a finer unit are still read in that unit.
   */
  readonly prefersSeconds?: boolean;
  /**
   * Columns of the time from which a job might start, as after the jobs that it depends on. The
   * first one in the file is the job's arrival.
   */
  readonly eligible?: readonly string[];
  /** the column of a job's wait in seconds, for a format that is read without start times */
  readonly wait?: string;
  /** true if a job id may appear in several rows, one for each attempt of a requeued job */
  readonly mayRepeat?: boolean;
  /** creates a reader for a job's GPU count, for formats that spread it over several columns */
  readonly gpusOf?: typeof createSacctGpuReader;
  /**
   * Tells whether the row with this `id` is only a step of the previous job, whose id is `before`
   * (as Slurm's 17.batch is a step of job 17). Such rows are skipped with a warning.
   */
  readonly isPart?: (id: string, before: string) => boolean;
  /** for files without a header: what their rows look like, and the names of their columns */
  readonly bare?: { readonly row: RegExp; readonly names: string; readonly comment?: string };
  /**
   * Columns that identify a variant of the format. If these columns are 0 in every row, the
   * importer reads the table's times as minutes and ignores its model names as placeholders.
   */
  readonly minutesWhenZero?: readonly string[];
  /** GPU-hours of a job by its `model`, for files that do not say how long jobs run */
  readonly gpuHours?: Readonly<Record<string, number>>;
  /** true if consecutive rows may be cells of one notebook session, rather than independent jobs */
  readonly mayBeGrouped?: boolean;
  /** an assumption that the importer makes about this format, as text shown to the user */
  readonly assumed?: string;
}

/** SWF has -1 for an unknown number. A job that ran needs its processors, or else its request. */
const swfProcessors: typeof createSacctGpuReader = (_header, positionOf) => {
  const allocated = positionOf('processors');
  const requested = positionOf('requested_processors');
  const run = positionOf('run');
  return (row) => {
    const count = row.number(row.number(allocated) >= 0 ? allocated : requested);
    if (count < 0 && row.numberOrNaN(run) > 0) row.fail(allocated, 'a number of processors');
    return Math.max(0, count);
  };
};

const PAI_STATUS = '(Terminated|Failed|Running|Waiting|Interrupted)';

/** The known job table formats, in detection order. Adding a format takes one entry here. */
export const JOB_FORMATS = {
  helios: {
    title: "SenseTime's Helios, cluster_log.csv",
    columns: {
      id: 'job_id',
      user: 'user',
      submit: 'submit_time',
      duration: 'duration:s',
      gpus: 'gpu_num',
      cpus: 'cpu_num',
      nodes: 'node_num',
      partition: 'vc',
    },
    wait: 'queue',
    telling: ['vc', 'node_num'],
  },
  acme: {
    title: "Shanghai AI Lab's Acme, trace_seren.csv and trace_kalos.csv",
    columns: {
      id: 'job_id',
      user: 'user',
      submit: 'submit_time',
      // Kalos' column `duration` includes the time in the queue.
      start: 'start_time',
      end: 'end_time',
      gpus: 'gpu_num',
      cpus: 'cpu_num',
      nodes: 'node_num',
    },
    telling: ['node_num', 'type', 'gpu_time'],
    mayLack: true,
  },
  'pai-tasks': {
    title: 'Alibaba PAI 2020, pai_task_table.csv',
    columns: {
      id: 'job_name*task_name',
      start: 'start_time:s',
      end: 'end_time:s',
      gpus: 'plan_gpu:%*inst_num',
      cpus: 'plan_cpu:%*inst_num',
      memory: 'plan_mem:GB*inst_num',
      gpu_type: 'gpu_type',
    },
    mayLack: true,
    blankMeansNoGpu: true,
    bare: {
      row: new RegExp(`^\\w+,\\w+,[\\d.]*,${PAI_STATUS},[\\d.]*,[\\d.]*,`),
      names:
        'job_name,task_name,inst_num,status,start_time,end_time,plan_cpu,plan_mem,plan_gpu,gpu_type',
    },
  },
  'pai-jobs': {
    title: 'Alibaba PAI 2020, pai_job_table.csv',
    columns: { id: 'job_name', user: 'user', start: 'start_time:s', end: 'end_time:s' },
    telling: ['inst_id', 'status'],
    mayLack: true,
    bare: {
      row: new RegExp(`^\\w+,\\w*,\\w*,${PAI_STATUS},[\\d.]*,[\\d.]*$`),
      names: 'job_name,inst_id,user,status,start_time,end_time',
    },
  },
  'pai-instances': {
    title: 'Alibaba PAI 2020, pai_instance_table.csv',
    columns: { id: 'worker_name', start: 'start_time:s', end: 'end_time:s' },
    telling: ['inst_name', 'machine'],
    mayLack: true,
    bare: {
      row: new RegExp(`^\\w+,\\w+,\\w*,\\w*,\\w*,${PAI_STATUS},[\\d.]*,[\\d.]*,\\w*$`),
      names: 'job_name,task_name,inst_name,worker_name,inst_id,status,start_time,end_time,machine',
    },
  },
  'pai-simulator': {
    title: 'Alibaba PAI 2020, the job lists of its simulator',
    columns: {
      id: 'job_id',
      user: 'user',
      submit: 'submit_time:s',
      duration: 'duration:s',
      gpus: 'num_gpu*num_inst',
      cpus: 'num_cpu*num_inst',
      gpu_type: 'gpu_type',
    },
    telling: ['num_inst', 'num_cpu'],
  },
  openb: {
    title: 'Alibaba 2023, pods: openb_pod_list_*.csv',
    columns: {
      id: 'name',
      submit: 'creation_time:s',
      start: 'scheduled_time:s',
      end: 'deletion_time:s',
      gpus: 'num_gpu*gpu_milli:milli',
      cpus: 'cpu_milli:milli',
      memory: 'memory_mib:MiB',
      gpu_type: 'gpu_spec',
    },
    mayLack: true,
  },
  'alibaba-2025': {
    title: 'Alibaba 2025, disaggregated_DLRM_trace.csv',
    columns: {
      id: 'instance_sn',
      user: 'app_name',
      submit: 'creation_time:s',
      start: 'scheduled_time:s',
      end: 'deletion_time:s',
      gpus: 'gpu_request',
      cpus: 'cpu_request',
      memory: 'memory_request:GiB',
    },
    mayLack: true,
    hasOpenEnds: true,
  },
  'alibaba-2026': {
    title: 'Alibaba 2026, spot GPUs: job_info_df.csv',
    columns: {
      id: 'job_name',
      user: 'organization',
      submit: 'submit_time:s',
      duration: 'duration:s',
      gpus: 'gpu_request*worker_num',
      cpus: 'cpu_request*worker_num',
      gpu_type: 'gpu_model',
    },
  },
  'alibaba-genai': {
    title: 'Alibaba 2026, image generation: lora_request_trace.csv',
    columns: { submit: 'gmt_create', duration: 'exec_time_seconds:s', user: 'groupId' },
    telling: ['predict_type'],
    mayLack: true,
  },
  philly: {
    title: "Microsoft's Philly: timestamp,duration,num_gpus,gpu_time,cluster or its JSON job log",
    columns: {
      submit: 'timestamp',
      duration: 'duration:s',
      gpus: 'num_gpus',
      user: 'cluster',
      partition: 'cluster',
    },
    telling: ['cluster'],
  },
  sacct: {
    title: "Slurm's accounting: sacct --allusers --parsable2 --format=…",
    columns: {
      id: ['JobID', 'JobIDRaw'],
      user: 'User',
      submit: ['Submit', 'Eligible', 'Start'],
      start: 'Start',
      end: 'End',
      duration: ['ElapsedRaw:s', 'Elapsed'],
      gpus: SACCT_GPU_COLUMNS.map((name) => `${name}:tres`),
      cpus: ['AllocCPUS', 'NCPUS', 'ReqCPUS'],
      nodes: ['NNodes', 'AllocNodes', 'AllocTRES:tres'],
      partition: 'Partition',
      time_limit: ['TimelimitRaw:min', 'Timelimit'],
      priority: 'Priority',
    },
    mayLack: true,
    mayRepeat: true,
    eligible: ['Eligible'],
    isPart: isSlurmStep,
    gpusOf: createSacctGpuReader,
  },
  'sacct-json': {
    title: "Slurm's accounting: sacct --allusers --json",
    columns: {
      id: 'job_id',
      user: 'user',
      submit: ['time.submission:s', 'time.submission.number:s'],
      start: ['time.start:s', 'time.start.number:s'],
      end: ['time.end:s', 'time.end.number:s'],
      duration: 'time.elapsed:s',
      gpus: 'tres.allocated:tres',
      nodes: 'tres.allocated:tres',
      partition: 'partition',
      time_limit: ['time.limit.number:min', 'time.limit:min'],
      priority: ['priority.number', 'priority'],
    },
    eligible: ['time.eligible:s', 'time.eligible.number:s'],
    mayLack: true,
    mayRepeat: true,
  },
  'slurm-db': {
    title: "the job table of Slurm's database, with --gpu-tres",
    columns: {
      id: 'id_job',
      user: 'id_user',
      submit: 'time_submit',
      start: 'time_start',
      end: 'time_end',
      gpus: 'tres_alloc:tres',
      nodes: ['nodes_alloc', 'tres_alloc:tres'],
      partition: 'partition',
      time_limit: 'timelimit:min',
      priority: 'priority',
    },
    eligible: ['time_eligible'],
    prefersSeconds: true,
    mayLack: true,
    hasOpenEnds: true,
    mayRepeat: true,
  },
  swf: {
    title: 'the Standard Workload Format; a processor is taken as a GPU',
    assumed: 'the format has no GPUs: each processor is taken as one',
    columns: {
      id: 'job',
      user: 'user',
      submit: 'submit:s',
      duration: 'run:s',
      gpus: 'processors',
      partition: 'partition',
      time_limit: 'requested_time:s',
    },
    gpusOf: swfProcessors,
    wait: 'wait',
    mayLack: true,
    bare: {
      row: /^\s*(-?[\d.]+[\s,;|]+){17}-?[\d.]+\s*$/,
      names:
        'job submit wait run processors cpu_time memory requested_processors requested_time requested_memory status user group application queue partition preceding think',
      comment: ';',
    },
  },
  pollux: {
    title: "Pollux' and Sia's workloads: name,time,application,num_replicas,batch_size",
    columns: { id: 'name', submit: 'time:s', gpus: 'num_replicas', model: 'application' },
    telling: ['application', 'batch_size'],
    // Mean GPU-hours of a job, by application. The means are over workloads 1 to 4 in the simulator
    // of Qiao et al. (OSDI 2021), under the Tiresias scheduler.
    gpuHours: {
      cifar10: 1.9,
      ncf: 0.013,
      deepspeech2: 7.8,
      bert: 5.4,
      yolov3: 16.6,
      imagenet: 235,
    },
  },
  tiresias: {
    title: "job_id,num_gpu,submit_time,iterations,model_name,duration,interval: Tiresias' and ours",
    columns: {
      id: 'job_id',
      user: 'user',
      submit: 'submit_time',
      duration: 'duration',
      gpus: 'num_gpu',
      model: 'model_name',
      deadline: 'ddl',
    },
    telling: ['job_id'],
    minutesWhenZero: ['iterations', 'interval'],
    mayBeGrouped: true,
  },
} as const satisfies Record<string, JobFormat>;

export type JobFormatName = keyof typeof JOB_FORMATS;
